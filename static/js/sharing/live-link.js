// The scripts of a share link that is kept up to date.
import "./ended.js";
import "../live.js";
import "../lanes.js";
import "./content.js";
