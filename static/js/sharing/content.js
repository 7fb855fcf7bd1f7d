// The scripts for the content of any share link.
import "../time.js";
import "../timeline/axis.js";
import "../numbers.js";
import "../tip.js";
