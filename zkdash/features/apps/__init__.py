"""Pages about the applications that use ZooKeeper."""
