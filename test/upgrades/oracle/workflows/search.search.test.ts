/** Compares two versions on new scenarios until the time or the seeds run out. The settings are in ../../README.md. */
import { seeds, versions } from "../search-settings.ts";
import { defineSearch } from "./search.ts";

defineSearch(seeds(), versions);
