// Finds the modules that the library loads after its import. Each is missing if a deploy has moved the package since.
import { libraryEntries, requireTool, root } from "./project.mjs";

/** Deferring another module breaks processes that outlive their installation. docs/reference/package.md lists the uses. */
export const LATE_MODULES = new Set([
  // Only a checkout builds the dashboard.
  "esbuild",
  "jose/jwt/sign",
  "jose/jwt/verify",
  "src/client/codec/index.ts",
  "src/client/discovery/dns/reply.ts",
  "src/client/files/node/directory.ts",
  "src/server/member/member.ts",
  "src/embedded/shared-store.ts",
  "src/server/member/thread/worker-script.ts",
  "src/server/member/tls/self-signed.ts",
  "src/shared/node/certificates.ts",
]);

/** Returns the modules, other than Node's, that the library's sources name in `import()` or `require()`. */
export async function lateModules() {
  const { metafile } = await requireTool("esbuild").build({
    stdin: { contents: libraryEntries.map((entry) => `import "./src/${entry}.ts";`).join(""), resolveDir: root },
    absWorkingDir: root,
    bundle: true,
    ignoreAnnotations: true,
    platform: "node",
    format: "esm",
    packages: "external",
    write: false,
    metafile: true,
  });
  const imports = Object.values(metafile.inputs).flatMap((input) => input.imports);
  const late = imports.filter(({ kind, path }) => kind !== "import-statement" && !path.startsWith("node:"));
  return new Set(late.map(({ path }) => path));
}
