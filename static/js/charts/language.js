// uPlot fails to load if Intl refuses the browser's language, so this runs before it.
import { browserLocale } from "../lib/locale.js";

Object.defineProperty(navigator, "language", { value: browserLocale });
