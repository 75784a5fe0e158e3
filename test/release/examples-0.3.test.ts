import { exampleTests } from "./examples.ts";
import { V0_3 } from "./releases.ts";

for (const release of V0_3) exampleTests(release);
