"""The pages of one cluster and its servers."""
