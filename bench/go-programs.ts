/** Builds the Go programs in tools/etcd and tools/dtm. Go's build cache makes a repeated build quick. */
import { join } from "node:path";
import { output } from "../test/support/programs.ts";

const TOOLS = join(import.meta.dirname, "..", "tools", "etcd");
const BUILD_TIMEOUT_MS = 900_000;

export interface GoProgram {
  /** The path of the binary. Go runs in its directory. */
  readonly path: string;
  readonly package: string;
}

export const ETCD_SERVER: GoProgram = { path: join(TOOLS, "etcd"), package: "." };
export const ETCD_BENCHMARK: GoProgram = {
  path: join(TOOLS, "benchmark", "benchmark"),
  package: "go.etcd.io/etcd/v3/tools/benchmark",
};
export const OVERLOAD_GENERATOR: GoProgram = { path: join(TOOLS, "load", "load"), package: "." };
export const DTM_SERVER: GoProgram = { path: join(TOOLS, "..", "dtm", "dtm"), package: "github.com/dtm-labs/dtm" };

export async function buildGoProgram({ path, package: name }: GoProgram): Promise<void> {
  console.error(`building ${path}`);
  const args = ["build", "-C", join(path, ".."), "-buildvcs=false", "-o", path, name];
  await output("go", args, { timeoutMs: BUILD_TIMEOUT_MS }).catch((cause: unknown) => {
    throw new Error(`${path} could not be built: check that Go 1.27 is installed`, { cause });
  });
}
