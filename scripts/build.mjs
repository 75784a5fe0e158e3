// `npm run build`: writes the package's code into an empty dist/.
//
//   dist/       ES modules of the library and the CLI. Node and bundlers use them for both `import` and `require`, so a
//               process has one copy of each class.
//   dist/cjs/   the library for loaders that cannot require an ES module (jest), and all declarations: TypeScript lets
//               both module systems import CommonJS declarations.
import { spawnSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join, posix } from "node:path";
import { openApiDocument } from "../src/integrations/http/api/openapi.ts";
import { bundle } from "./package/bundle.mjs";
import { licenseNotices } from "./package/licenses.mjs";
import { libraryEntries, root } from "./package/project.mjs";

const dist = join(root, "dist");
rmSync(dist, { recursive: true, force: true });

const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
const { status } = spawnSync(process.execPath, [compiler, "-p", "tsconfig.build.json"], {
  cwd: root,
  stdio: "inherit",
});
if (status !== 0) process.exit(status ?? 1);

const bundledFiles = await bundle(dist);
writeFileSync(join(dist, "THIRD-PARTY-LICENSES.txt"), licenseNotices(bundledFiles));
writeFileSync(join(dist, "openapi.json"), `${JSON.stringify(openApiDocument(), null, 2)}\n`);
writeFileSync(join(dist, "cjs", "package.json"), '{ "type": "commonjs" }\n');
for (const entry of libraryEntries) {
  const declarations = posix.relative(posix.dirname(entry), `cjs/${entry}.js`).replace(/^(?!\.)/, "./");
  writeFileSync(join(dist, `${entry}.d.ts`), `export * from "${declarations}";\n`);
}
