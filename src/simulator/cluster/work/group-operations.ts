/** Workload operations for groups: parents add members that fail and expire, while clients count, retry, purge and cancel them. */
import { hasCode } from "../../../client/context/operation-context.ts";
import { prefixRange, rangeRequest } from "../../../client/kv/requests.ts";
import type { GroupCounts } from "../../../work/tasks/format/task/group-format.ts";
import type { TaskGroupHandle } from "../../../work/tasks/group-handle.ts";
import type { GroupItem } from "../../../work/tasks/run/workflow-context.ts";
import type { TaskDefinition } from "../../../work/tasks/tasks.ts";
import { pick } from "../plan/pick.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { GROUP_PARENT_TYPE, MEMBER_TYPE } from "./history.ts";
import { startWorker } from "./task-operations.ts";

const GROUP = "rows";
const MAX_ITEMS = 5;
/** A member with such an input is submitted alone, so its list takes several transactions. */
const LARGE_INPUT = "x".repeat(70_000);

function memberTypeOf(ctx: ClientContext): TaskDefinition<string, void> {
  const { shared, random } = ctx;
  const handler = async (): Promise<void> => {
    await ctx.sleep(shared.plan.holdMs);
    if (random.bernoulli(0.5)) throw new Error("injected failure");
  };
  const options = { attempts: 2, retry: { baseMs: 20 }, keepMs: 1_000, perKey: { concurrency: 1 } };
  return ctx.cached("member type", () => ctx.quorate.tasks.define<string, void>(MEMBER_TYPE, handler, options));
}

/** Each call returns another list. A member's label tells the checker its page, its list, its place and the list's length. */
function itemsOf({ random, shared }: ClientContext, page: number): GroupItem<string>[] {
  const [list, length] = [shared.nextNumber("lists"), 1 + random.below(MAX_ITEMS)];
  return Array.from({ length }, (_, at) => ({
    input: random.bernoulli(0.15) ? LARGE_INPUT : "",
    labels: { item: [page, list, at, length].join(" ") },
    ...pick(random, [{}, {}, { key: "k" }, { delayMs: random.between(1, 500) }]),
  }));
}

function parentTypeOf(ctx: ClientContext): TaskDefinition<number, GroupCounts> {
  return ctx.cached("group parent type", () =>
    ctx.quorate.tasks.define<number, GroupCounts>(
      GROUP_PARENT_TYPE,
      async (pages, task) => {
        const rows = task.group(GROUP, memberTypeOf(ctx));
        for (let page = 0; page < pages; page++) {
          await rows.add("page", () => itemsOf(ctx, page));
          if (page === 1) await rows.settled();
        }
        return await rows.settled();
      },
      { attempts: Number.POSITIVE_INFINITY },
    ),
  );
}

export const useGroups: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const id = `g${shared.nextNumber("group parents")}`;
  const parent = await parentTypeOf(ctx).submit(random.between(1, 3), { id, ...ctx.callOptions() });
  const group = parent.group(GROUP);
  for (let left = 3; left > 0; left--) {
    await ctx.sleep(2 * shared.plan.holdMs + 50);
    await count(ctx, group);
    if (random.bernoulli(0.4)) await retry(ctx, group);
    if (random.bernoulli(0.1)) await memberTypeOf(ctx).purge({ state: "waiting", limit: 1, ...ctx.callOptions() });
    if (random.bernoulli(0.12)) await parent.cancel(ctx.callOptions());
  }
  await parent.result(ctx.callOptions()).catch((error: unknown) => {
    if (!hasCode(error, "TASK_CANCELLED")) throw error;
  });
  if (random.bernoulli(0.3)) await retry(ctx, group);
  if (random.bernoulli(0.3)) await expire(ctx);
  // A late count may come after the members have expired.
  const earlier = `g${random.below(Number(id.slice(1)) + 1)}`;
  await count(ctx, parentTypeOf(ctx).handle(earlier).group(GROUP)).catch((error: unknown) => {
    if (!hasCode(error, "TASK_UNKNOWN")) throw error;
  });
};

async function count(ctx: ClientContext, group: TaskGroupHandle): Promise<void> {
  const { work } = ctx.shared;
  const invoked = work.timestamp();
  const counts = await group.counts(ctx.callOptions());
  work.groupCounts.push({ parent: group.parent.id, invoked, returned: work.timestamp(), counts });
}

/** A lease lasts a minute longer than `keepMs`, which exceeds a run. So this ends that of a finished member early. */
async function expire(ctx: ClientContext): Promise<void> {
  const { store } = ctx.quorate;
  const { key, rangeEnd } = prefixRange(`task/${MEMBER_TYPE}//t/`);
  const { kvs } = await store.range(rangeRequest(key, { rangeEnd }), ctx.callOptions());
  const finished = kvs.find(({ lease }) => lease !== 0n);
  if (finished === undefined) return;
  await store.revokeLease(finished.lease, ctx.callOptions()).catch((error: unknown) => {
    if (!hasCode(error, "LEASE_NOT_FOUND")) throw error;
  });
}

async function retry(ctx: ClientContext, group: TaskGroupHandle): Promise<void> {
  await group.retryFailed(ctx.callOptions()).catch((error: unknown) => {
    if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
  });
}

export const workOnGroups: BackgroundJob = async (ctx) => {
  startWorker(ctx, parentTypeOf(ctx));
  startWorker(ctx, memberTypeOf(ctx));
};
