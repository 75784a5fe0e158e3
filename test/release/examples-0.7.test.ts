import { exampleTests } from "./examples.ts";
import { V0_7 } from "./releases.ts";

for (const release of V0_7) exampleTests(release);
