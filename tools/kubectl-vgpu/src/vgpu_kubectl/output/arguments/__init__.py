"""kubectl's command-line conventions: flags in any position, and references such as pod/NAME."""
