/** Starts an embedded member as the server of a conformance suite. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { start } from "../../../src/api/start.ts";
import { freePort } from "../../support/ports.ts";
import type { ServerFixture } from "./fixture.ts";

export async function startEmbedded(): Promise<ServerFixture> {
  const port = await freePort();
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-conformance-"));
  const options = { dataDir, listenClientUrls: [`http://127.0.0.1:${port}`], sessionTtlMs: 120_000 };
  let q = await start(options);
  return {
    port,
    address: (through) => ({ url: `http://127.0.0.1:${through}`, options: { sessionTtlMs: options.sessionTtlMs } }),
    embeddedClient: () => q,
    // The member is a thread of this process, so it is closed instead of killed.
    restart: async () => {
      await q.close();
      q = await start(options);
    },
    stop: async () => {
      await q.close();
      rmSync(dataDir, { recursive: true });
    },
  };
}
