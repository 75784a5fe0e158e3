import { describePart } from "./suite.ts";

await describePart("e2e", 5);
