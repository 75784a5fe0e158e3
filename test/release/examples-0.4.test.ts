import { exampleTests } from "./examples.ts";
import { V0_4 } from "./releases.ts";

for (const release of V0_4) exampleTests(release);
