"""Whether a proposed size of a share will run. All advice on sizes passes `fit.validate_size`. Pure."""
