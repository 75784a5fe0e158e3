import { exampleTests } from "./examples.ts";
import { V0_9 } from "./releases.ts";

for (const release of V0_9) exampleTests(release);
