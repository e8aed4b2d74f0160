"""`kubectl vgpu ui`: a page on localhost that shows who uses what, live."""
