"""The overview of all clusters, and the frame around every page."""
