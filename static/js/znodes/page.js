// The scripts of the tree of znodes and its pane.
import "./tree.js";
import "./tree-live.js";
import "./tree-filter.js";
import "./tree-history.js";
import "./dialogs.js";
import "./pane-retry.js";
import "./scroll-to-match.js";
