/** The pinned frameworks and runtimes. The manual names these versions. */
import { fromNpm, type Installable } from "../../support/install.ts";

function nest(name: string, typescript: string, versions: Readonly<Record<string, string>>): Installable {
  const packages = Object.entries(versions).map(([part, version]) => `@nestjs/${part}@${version}`);
  const others = ["reflect-metadata@0.2.2", "rxjs@7.8.2", "@types/node@26.6.13", `typescript@${typescript}`];
  return fromNpm(name, [...packages, ...others]);
}

export const NEST_11 = nest("NestJS 11", "5.9.3", {
  common: "11.2.16",
  core: "11.2.16",
  "platform-express": "11.2.16",
  "platform-fastify": "11.2.12",
  testing: "11.2.16",
});

export const NEST_12 = nest("NestJS 12", "6.0.3", {
  common: "12.9.0",
  core: "12.9.0",
  "platform-express": "12.9.0",
  "platform-fastify": "12.7.3",
  testing: "12.9.0",
});

export const NEXT = fromNpm("Next.js 16", [
  "next@16.5.3",
  "react@19.3.1",
  "react-dom@19.3.1",
  "typescript@5.9.3",
  "@types/node@26.6.13",
  "@types/react@19.3.5",
]);

/** The makers' packages that contain the programs. The packages `bun` and `deno` only link to them, with a script. */
export const BUN_PACKAGE = `@oven/bun-${process.platform}-${process.arch === "arm64" ? "aarch64" : process.arch}`;
export const DENO_PACKAGE = `@deno/${process.platform}-${process.arch}${process.platform === "linux" ? "-glibc" : ""}`;
export const RUNTIMES = fromNpm("Bun and Deno", [`${BUN_PACKAGE}@1.5.0`, `${DENO_PACKAGE}@2.9.10`]);
