// `npm run check:layers`: fails if an import breaks the layering, if a pure module has a side effect, or if no files
// were checked.
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { checkImports } from "./imports.mjs";
import { checkPurity } from "./purity.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const imports = await checkImports(root);
const purity = checkPurity(root);
const problems = [...imports.problems, ...purity.problems];
if (purity.files === 0) problems.push("no pure modules were found");
for (const problem of problems) console.error(problem);
console.log(
  `layer check: ${imports.modules} files, ${imports.imports} imports, ${purity.files} pure files, ${problems.length} problems`,
);
process.exitCode = problems.length > 0 ? 1 : 0;
