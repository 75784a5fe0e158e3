/** Plays one cell of `rules.ts` on any version: it links a task to one relative, acts on the task, and observes the relative. */
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import type { Staging } from "../../../src/client/kv/staging.ts";
import type { Quorate, RunningTask, SubmitOptions, TaskHandle, TaskType } from "../../../src/index.ts";
import type { TransactionMessage } from "../../../src/work/tasks/sending-tasks.ts";
import type { RelayStaging } from "../../../src/work/tasks/submit/relay.ts";
import type { Action, Link } from "./rules.ts";

/** What `record` of `test/upgrades/submissions/recorder.ts` gives a program. */
export interface Clients {
  /** Makes only the action. */
  readonly producer: Quorate;
  readonly worker: Quorate;
  readonly admin: Quorate;
  readonly staging: Staging;
  readonly wait: (ms?: number) => Promise<void>;
  readonly library: { readonly TransactionMessage: typeof TransactionMessage };
}

type AnyType = TaskType<unknown, unknown>;

interface Scene extends Clients {
  readonly main: AnyType;
  readonly relatives: AnyType;
}

interface LinkSetUp {
  /** Default: `relative`. */
  readonly relativeType?: string;
  /** Runs in the task's handler, after the step `start`. */
  readonly inHandler?: (task: RunningTask, relatives: AnyType, input: unknown) => Promise<unknown>;
  readonly beforeSubmission?: (scene: Scene) => Promise<unknown>;
  readonly afterSubmission?: (scene: Scene) => Promise<unknown>;
  /** Submits a relative that would run at once. Its type is paused until the action has returned. */
  readonly pending?: (scene: Scene) => Promise<unknown>;
  /** How the task fails, for the actions that need a failed one. Default: by its own step. */
  readonly failsBy?: "relative" | "queueMs";
}

const ID = "task";
const FORMER_ID = "former";
const SUCCESSOR_ID = "successor";
const LABELS = { customer: "c1" };
const UNIQUE: SubmitOptions = { labels: LABELS, unique: { key: "k", until: "finished", onConflict: "replace" } };
const SETTLE_MS = 20_000;
/** Longer than a cell. */
const CLEANUP_MS = 3_600_000;

/** A client looks for the tasks of SQL transactions only if its store has an inbox. All rows have left this one. */
function addEmptyInbox({ store }: Quorate): void {
  const ignore = (): undefined => undefined;
  const resolve = (): Promise<void> => Promise.resolve();
  const value = {
    inbox: { define: ignore, flush: resolve, moveRelays: resolve, moveUpTo: () => Promise.resolve(true) },
    activity: { touch: ignore, onSession: ignore, onIdle: ignore },
    async firstKeys({ key, rangeEnd }: { key: string; rangeEnd: string }) {
      const { kvs, more } = await store.range(rangeRequest(key, { rangeEnd, keysOnly: true, limit: 1 }));
      return { keys: kvs.map((each) => each.key), more };
    },
  };
  Object.defineProperty(store, "databaseServer", { value });
}

const LINKS: Record<Link, LinkSetUp> = {
  call: { inHandler: (task, relatives) => task.call("child", relatives, null), failsBy: "relative" },
  spawn: { inHandler: (task, relatives) => task.spawn("child", relatives, null) },
  earlierChild: {
    async inHandler(task, relatives, input) {
      if (input === "continued") return;
      await task.spawn("child", relatives, null);
      await task.continueWith("continued");
    },
  },
  member: {
    async inHandler(task, relatives) {
      const group = task.group("members", relatives);
      await group.add("all", () => [{ input: null }]);
      if ((await group.settled()).failed > 0) throw new Error("a member has failed");
    },
    failsBy: "relative",
  },
  dependant: { afterSubmission: ({ main, relatives }) => relatives.submit(null, { after: [main.handle(ID)] }) },
  follower: {},
  sentMessage: {
    relativeType: "main/tx.send",
    pending({ main, relatives, staging, library }) {
      const message = new library.TransactionMessage(main.handle(ID).typeContext, ID, "note", 1, {});
      const transaction = relatives.joinTransaction(() => message.announcedIn(staging));
      return transaction.submit(message.input, { key: ID, labels: message.labels });
    },
  },
  relay: {
    relativeType: "main/tx.submit",
    pending({ main, relatives, staging }) {
      const { submittingMarker } = main.childType.typeContext.keys;
      const add: Staging["add"] = (write, ...rest) =>
        staging.add({ ...write, wakeKeys: [...write.wakeKeys, submittingMarker] }, ...rest);
      const relays = relatives.joinTransaction(() => ({ ...staging, add }));
      const relaying: RelayStaging = {
        ...staging,
        relay: (prepare) => prepare().then(({ input, options }) => relays.submit(input, options)),
      };
      return main.joinTransaction(() => relaying).submit(null, UNIQUE);
    },
  },
  formerHolder: {
    relativeType: "main",
    beforeSubmission: ({ main }) => main.submit(null, { ...UNIQUE, id: FORMER_ID }),
    failsBy: "queueMs",
  },
};

interface ActionSetUp {
  readonly needsFailure?: true;
  readonly act: (task: TaskHandle<unknown>, main: AnyType, q: Quorate) => Promise<unknown>;
}

const ACTIONS: Record<Action, ActionSetUp> = {
  cancel: { act: (task) => task.cancel() },
  cancelAll: { act: (_, main) => main.cancelAll() },
  replace: { act: (_, main) => main.submit(null, { ...UNIQUE, id: SUCCESSOR_ID }) },
  retry: { act: (task) => task.retry(), needsFailure: true },
  rewind: { act: (task) => task.rewind({ from: "start", messages: "keep", id: "once" }) },
  remove: { act: (task) => task.remove(), needsFailure: true },
  erase: { act: (_task, _main, q) => q.tasks.erase({ labels: LABELS, waitMs: SETTLE_MS }) },
};

/** Returns what it has seen, in the form of a `Rule`. */
export async function playCell(clients: Clients, link: Link, action: Action): Promise<string> {
  const { producer, worker, admin, wait } = clients;
  const { relativeType = "relative", inHandler, beforeSubmission, afterSubmission, pending, failsBy } = LINKS[link];
  const { act, needsFailure = false } = ACTIONS[action];
  const scene = { ...clients, main: admin.tasks.type("main"), relatives: admin.tasks.type(relativeType) };
  const { main, relatives } = scene;
  const settle = (): Promise<void> => wait(SETTLE_MS);
  const seen = { isBroken: true, isCleaning: false, hasOverlapped: false };

  const waitOrFail = async (task: RunningTask): Promise<void> => {
    await task.receive("fail");
    await task.step("check", () => (seen.isBroken ? Promise.reject(new Error("broken")) : null));
    await task.receive("end");
  };
  const children = worker.tasks.type("relative", { attempts: 1 });
  const whenEnded = link === "follower" ? { failed: "relative", cancelled: "relative" } : {};
  const workers = [
    children.work((_, task) => waitOrFail(task)),
    worker.tasks.type("main", { attempts: 1, whenEnded }).work(
      async (input, task) => {
        if (task.id === FORMER_ID) {
          task.onCancel("clean", () => {
            seen.isCleaning = true;
            return wait(CLEANUP_MS);
          });
        } else if (seen.isCleaning) seen.hasOverlapped = true;
        await task.step("start", () => null);
        if (task.id !== SUCCESSOR_ID) await inHandler?.(task, children, input);
        await waitOrFail(task);
      },
      { concurrency: 4 },
    ),
  ];
  for (const each of workers) each.on("failed", () => undefined);

  await beforeSubmission?.(scene);
  await settle();
  const failsInQueue = needsFailure && failsBy === "queueMs";
  const task = await main.submit(null, { ...UNIQUE, id: ID, ...(failsInQueue && { queueMs: SETTLE_MS / 4 }) });
  await afterSubmission?.(scene);
  await settle();
  const listRelatives = async (): Promise<{ id: string; state: string }[]> =>
    (await Array.fromAsync(relatives.list())).filter(({ id }) => link !== "formerHolder" || id === FORMER_ID);
  if (needsFailure && !failsInQueue) {
    const [relative] = await listRelatives();
    await (failsBy === "relative" && relative ? relatives.handle(relative.id) : task).send("fail", true);
    await settle();
  }
  const { state } = await task.status();
  if ((state === "failed") !== needsFailure) throw new Error(`the task is ${state} before the action`);
  if (pending) await relatives.pause().then(() => pending(scene));
  seen.isBroken = false;

  if (pending) addEmptyInbox(producer);
  const before = await listRelatives();
  const type = producer.tasks.type("main");
  const refusal = await act(type.handle(ID), type, producer).then(
    () => "",
    (error: Error & { code?: string }) => ` (${error.code ?? error.message})`,
  );
  if (pending) await settle().then(() => relatives.resume());
  await settle();
  if (seen.hasOverlapped) throw new Error("a task has started beside the cleanup of its key's former holder");
  const after = await listRelatives();
  const [first] = before;
  const kept = first ? [after.find(({ id }) => id === first.id)?.state ?? "deleted"] : [];
  const candidates = link === "relay" ? await Array.fromAsync(main.list()) : after;
  const added = candidates.filter(({ id }) => ![first?.id, ID, SUCCESSOR_ID].includes(id)).map(() => "new");
  return `${first?.state ?? "none"} → ${[...kept, ...added].join(" + ") || "none"}${refusal}`;
}
