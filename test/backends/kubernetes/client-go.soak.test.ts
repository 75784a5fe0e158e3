/** Tests mutual exclusion with client-go's leader election. The first build of `elector/` takes minutes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, describe, it } from "node:test";
import type { CallOptions, HeldLock, KubernetesClient } from "../../../src/backends/kubernetes/index.ts";
import type { LeaseObject } from "../../../src/backends/kubernetes/layout.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing, output, type Program } from "../../support/programs.ts";
import { CALL, connectTo, LEASES, through } from "./clients.ts";
import { ApiServer, missingApiServer } from "./server.ts";

const GO: Program = { name: "Go", advice: "install Go 1.27", probe: ["go", "version"] };
const DURATION_MS = 15_000;

const PRIMITIVES: Record<string, (q: KubernetesClient, name: string, options?: CallOptions) => Promise<HeldLock>> = {
  lock: (q, name, options) => q.lock(name, { label: "node" }).acquire(options),
  election: (q, name, options) => q.election(name).campaign("node", options),
};

interface Elector extends Disposable {
  readonly lines: readonly string[];
  until(prefix: string): Promise<void>;
  resign(): void;
  kill(): void;
}

describe("Kubernetes with client-go", { skip: missing(GO) || missingApiServer(), timeout: 1_800_000 }, async () => {
  const server = await ApiServer.start();
  const binary = join(server.folder, "elector");
  after(() => server.stop());
  before(async () => {
    const flags = ["-buildvcs=false", "-gcflags=all=-N -l", "-o", binary];
    await output("go", ["build", "-C", join(import.meta.dirname, "elector"), ...flags], {
      env: { CGO_ENABLED: "0" },
      timeoutMs: 1_200_000,
    });
  });

  const startElector = (name: string, onLeading?: () => void): Elector => {
    const child = spawn(binary, ["default", name, "go", String(DURATION_MS / 1_000)], {
      env: { KUBECONFIG: server.kubeconfig() },
      stdio: ["pipe", "pipe", "ignore"],
    });
    const lines: string[] = [];
    createInterface(child.stdout).on("line", (line) => {
      lines.push(line);
      if (line === "leading") onLeading?.();
    });
    const kill = (): void => void child.kill("SIGKILL");
    const until = (prefix: string): Promise<void> =>
      eventually(`client-go prints "${prefix}"`, () => assert.ok(lines.some((line) => line.startsWith(prefix))), {
        withinMs: 30_000,
      });
    return { lines, until, resign: () => child.stdin.end(), kill, [Symbol.dispose]: kill };
  };

  /** Waits until the holder has kept the Lease for longer than it could without renewal. */
  const untilOutlived = (name: string): Promise<void> => {
    const check = async (): Promise<void> => {
      const { spec } = await server.call<LeaseObject>("GET", `${LEASES}/${name}`);
      assert.ok(Date.parse(spec?.renewTime ?? "") - Date.parse(spec?.acquireTime ?? "") > DURATION_MS + 5_000);
    };
    return eventually("the Lease has been renewed for longer than its duration", check, {
      withinMs: 30_000,
      everyMs: 1_000,
    });
  };

  describe("mutual exclusion", { concurrency: true }, () => {
    for (const [primitive, acquire] of Object.entries(PRIMITIVES)) {
      for (const end of ["release", "partition"]) {
        it(`${primitive}: client-go cannot become leader until Quorate's hold on the Lease is ended by a ${end}`, async () => {
          const name = `${primitive}-${end}`;
          using proxy = await FaultProxy.start(server.port);
          await using q = await connectTo(server, through(proxy), { sessionTtlMs: DURATION_MS });
          const held = await acquire(q, name, CALL);
          const { signal } = held;
          let wasAborted = false;
          using elector = startElector(name, () => {
            wasAborted = signal.aborted;
          });
          await elector.until("leader node_");
          await untilOutlived(name);
          assert.deepEqual([signal.aborted, elector.lines.includes("leading")], [false, false]);
          if (end === "release") await held.release(CALL);
          else proxy.freeze();
          await elector.until("leading");
          assert.ok(wasAborted, "the signal aborted before client-go led");
          proxy.heal();
          assert.deepEqual(await q.election(name).leader(CALL), { fence: 0n, value: "go" });
        });
      }

      for (const end of ["resign", "kill"] as const) {
        it(`${primitive}: Quorate acquires the Lease only after client-go's leadership has ended (${end})`, async () => {
          const name = `${primitive}-${end}`;
          await using q = await connectTo(server);
          const earlier = await acquire(q, name, CALL);
          await earlier.release(CALL);
          using elector = startElector(name);
          await elector.until("leading");
          const acquiring = acquire(q, name);
          assert.equal(await Promise.race([acquiring, untilOutlived(name)]), undefined);
          await using newcomer = await connectTo(server);
          assert.equal(await newcomer.lock(name).tryAcquire(CALL), null);
          elector[end]();
          assert.ok((await acquiring).fence > earlier.fence);
        });
      }
    }
  });
});
