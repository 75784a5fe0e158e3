/**
 * Implements `quorate lock`, which runs a command while holding a distributed lock, or lists the holders and waiters.
 */
import type { Command } from "commander";
import type { CallOptions } from "../../client/connection/store.ts";
import type { Acquirable } from "../../client/coordination/interfaces.ts";
import { type ClientWith, withFeature } from "../backends/with-feature.ts";
import { addClientOptions } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { type HolderOrWaiter, holdersOutput } from "../format/holders.ts";
import { holdAndRun } from "../run-under-lock/hold-and-run.ts";
import { addHoldOptions, type HoldOptions } from "../run-under-lock/hold-options.ts";
import type { Terminal } from "../terminal.ts";

interface LockOptions extends HoldOptions {
  readonly read?: boolean;
  readonly write?: boolean;
  readonly list?: boolean;
}

export function addLock(program: Command, terminal: Terminal): void {
  const command = program
    .command("lock")
    .argument("<name>", "lock name")
    .argument("[command...]", "command to run, after --")
    .option("--read", "acquire a read-write lock in shared mode")
    .option("--write", "acquire a read-write lock in exclusive mode")
    .option("--list", "list the holders and waiters, in order");
  addHoldOptions(command, {
    feature: "lock",
    description:
      "Acquire a distributed lock, run a command, and release the lock when it exits. " +
      "Waiters acquire it in arrival order, except on Consul and Kubernetes, where any waiter may be next. " +
      "On Quorate and etcd, `etcdctl lock lock/NAME/` takes the same lock. " +
      "A read-write lock (--read, --write) is independent of the plain lock with the same name.",
    examples: [
      "quorate lock backup -- /usr/local/bin/backup --full",
      "quorate lock backup --timeout 0 -- sh -c 'deploy --fence \"$QUORATE_FENCE\"'",
      "quorate lock index --read -- ./search",
      "quorate lock --list backup -w table",
    ],
  });
  addClientOptions(command).action(async (name: string, words: readonly string[], options: LockOptions) => {
    if (options.read === true && options.write === true) {
      throw usageError("--read and --write are mutually exclusive: use only one");
    }
    const connect = withFeature(isReadWrite(options) ? "readWriteLock" : "lock");
    if (options.list === true) {
      if (words.length > 0) throw usageError("--list cannot be used with a command: remove one of them");
      return await connect(terminal, command, {}, async ({ q, print, call }) =>
        print(holdersOutput(name, await contendersOf(q, name, options, call))),
      );
    }
    await holdAndRun(terminal, command, words, options, {
      name,
      connect,
      acquire: (q, call) => lockOf(q, name, options).acquire(call),
      tryAcquire: (q, call) => lockOf(q, name, options).tryAcquire(call),
      contenders: (q, call) => contendersOf(q, name, options, call),
    });
  });
}

function isReadWrite({ read, write }: LockOptions): boolean {
  return read === true || write === true;
}

function lockOf(q: ClientWith<"lock" | "readWriteLock">, name: string, options: LockOptions): Acquirable {
  const { label } = options;
  if (!isReadWrite(options)) return q.lock(name, { label });
  const both = q.readWriteLock(name, { label });
  return options.read === true ? both.read : both.write;
}

async function contendersOf(
  q: ClientWith<"lock" | "readWriteLock">,
  name: string,
  options: LockOptions,
  call: CallOptions | undefined,
): Promise<HolderOrWaiter[]> {
  if (isReadWrite(options)) {
    const contenders = await q.readWriteLock(name).status(call);
    return contenders.map(({ side, ...contender }) => ({ ...contender, more: { side } }));
  }
  const { holder, waiting } = await q.lock(name).status(call);
  return [
    ...(holder === null ? [] : [{ ...holder, holds: true }]),
    ...waiting.map((contender) => ({ ...contender, holds: false })),
  ];
}
