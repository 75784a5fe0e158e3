/**
 * Fails each asynchronous file call of a start in turn, on the real disk. The members run in this thread, with the steps
 * of the member's thread, because a thread for each would take twenty times as long.
 */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

/** Returns the error code for a call, or false to let it run. */
type Fault = (call: string, target: string) => string | false;
const faults = new AsyncLocalStorage<Fault>();

const CALLS =
  "open read write writev ftruncate fstat stat lstat statfs fsync fdatasync readdir mkdir rename rm unlink link readFile writeFile realpath";
for (const call of CALLS.split(" ")) {
  for (const api of [fs, fs.promises]) {
    if (!(call in api)) continue;
    api[call] = new Proxy(api[call], {
      apply(real, self, args) {
        const code = faults.getStore()?.(call, String(args[0]));
        if (!code) return Reflect.apply(real, self, args);
        const error = Object.assign(new Error(`${code}: ${call} ${args[0]}`), { code, syscall: call });
        return api === fs ? setImmediate(() => args.at(-1)(error)) : sleep(0).then(() => Promise.reject(error));
      },
    });
  }
}
syncBuiltinESMExports();
// These modules keep references to the functions of `fs`, so they are loaded afterwards.
const { GuardedDisk } = await import("../../../src/server/member/disk/guarded-disk.ts");
const { startMemberWithServer } = await import("../../../src/server/member/member.ts");
const { startServer } = await import("../../../src/server/member/server.ts");
const { awaitLeadership } = await import("../../../src/server/member/thread/first-election.ts");
const { memberOptions } = await import("../../../src/embedded/options.ts");

const root = fs.mkdtempSync(join(tmpdir(), "quorate-start-faults-"));
after(() => fs.rmSync(root, { recursive: true }));

/** Starts and stops a member. Resolves to the error of the start, or null. */
async function attempt(dataDir: string, fault: Fault = () => false) {
  let isStarting = true;
  let member;
  const start = async () => {
    const disk = new GuardedDisk();
    member = await startMemberWithServer(memberOptions({ dataDir }), startServer, { disk });
    await awaitLeadership(member, disk, dataDir);
    return null;
  };
  const hang = Promise.withResolvers<never>();
  const timer = setTimeout(() => hang.reject(new Error(`the start in ${dataDir} does not settle`)), 90_000);
  const started = faults.run((call, target) => isStarting && fault(call, target), start);
  const error = await Promise.race([started.catch((cause) => cause), hang.promise]);
  clearTimeout(timer);
  isStarting = false;
  // At its deadline, `awaitLeadership` has stopped the member.
  if (!error?.message.startsWith("cannot start:")) await member?.stop();
  return error;
}

const used = join(root, "used");
assert.equal(await attempt(used), null);

const FAULTS = [
  { code: "EIO", calls: /./, lasts: false },
  { code: "ENOENT", calls: /^l?stat$/, lasts: true },
  { code: "ENOSPC", calls: /write|mkdir|rename/, lasts: true },
  { code: "EBUSY", calls: /^(open|rename|rm)$/, lasts: false },
];

for (const state of ["new", "used"]) {
  for (const { code, calls, lasts } of FAULTS) {
    test(`a start in a ${state} directory settles with ${code} ${lasts ? "from" : "at"} any call`, async (t) => {
      let [next, rejected, isDone] = [0, 0, false];
      const sweep = async () => {
        while (!isDone) {
          const at = ++next;
          const dataDir = join(root, `${state}-${code}-${at}`);
          if (state === "used") fs.cpSync(used, dataDir, { recursive: true });
          let count = 0;
          const error = await attempt(dataDir, (call, target) => {
            if (!calls.test(call) || (code === "EBUSY" && !isDataFile(dataDir, target))) return false;
            return (lasts ? ++count >= at : ++count === at) && code;
          });
          if (count < at) isDone = true;
          if (error !== null) rejected++;
          if (code === "EBUSY") assert.ifError(error);
          fs.rmSync(dataDir, { recursive: true, force: true });
        }
      };
      await Promise.all(Array.from({ length: lasts ? 16 : 4 }, sweep));
      t.diagnostic(`${rejected} of ${next} starts rejected`);
      assert.ok(code === "EBUSY" ? next > 10 : rejected > 0);
    });
  }
}

function isDataFile(dataDir: string, path: string) {
  return path.startsWith(`${dataDir}/`) && !/\/(log|snapshots|lock-.*)$/.test(path);
}

test("a start rejects if a file stays held or missing, and the next one succeeds", async () => {
  const cases: [Fault, RegExp][] = [
    [(call, path) => call === "open" && path.endsWith(".log") && "EBUSY", /another program has held .*\.log/],
    [(call, path) => call === "rename" && path.includes("recycled-") && "EBUSY", /another program has held/],
    [(call, path) => call === "stat" && path.endsWith(".log") && "ENOENT", /was deleted, moved or replaced/],
  ];
  await Promise.all(
    cases.map(async ([fault, message], at) => {
      const dataDir = join(root, `lasting-${at}`);
      fs.cpSync(used, dataDir, { recursive: true });
      assert.match((await attempt(dataDir, fault)).message, message);
      assert.ifError(await attempt(dataDir));
    }),
  );
});
