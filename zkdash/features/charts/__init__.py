"""The charts across clusters, with a line for each."""
