"""The encodings of the API server: JSON and protobuf."""
