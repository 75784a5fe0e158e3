/** A temporary application that depends on the packed package. It is removed when this process exits. */
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { build } from "esbuild";
import { installPacked } from "./packed.ts";

/**
 * @param programs the sources to bundle into the project, by the name of the bundle
 * @returns the project's directory
 */
export async function createProject(
  programs: Readonly<Record<string, string>>,
  tarball: string | undefined,
  extras: readonly string[] = [],
): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-bench-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  // PostgreSQL may run as another user, and its data is in the project.
  chmodSync(directory, 0o711);
  await installPacked(directory, tarball, extras);
  for (const [name, source] of Object.entries(programs)) {
    await build({
      entryPoints: [source],
      outfile: join(directory, name),
      bundle: true,
      packages: "external",
      platform: "node",
      format: "esm",
      // The repository's tsconfig.json would resolve "quorate" to the sources.
      tsconfigRaw: {},
    });
  }
  return directory;
}
