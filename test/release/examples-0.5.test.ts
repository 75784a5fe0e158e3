import { exampleTests } from "./examples.ts";
import { V0_5 } from "./releases.ts";

for (const release of V0_5) exampleTests(release);
