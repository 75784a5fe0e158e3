import { describePart } from "./suite.ts";

await describePart("common", 2);
