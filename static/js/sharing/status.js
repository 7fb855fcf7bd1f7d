// The scripts of a status page.
import "../background.js";
import "../numbers.js";
import "../tip.js";
import "./status-days.js";
