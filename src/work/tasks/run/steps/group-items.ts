/** Checks the items that the function of an `add` has returned, and converts them to and from their stored form. */
import { checkOptions, invalidArgument, MISPLACED, type Spec, STRICT } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { MAX_PAYLOAD_BYTES } from "../../../storage/chunks.ts";
import { type AddedItem, packAddedItem, unpackAddedItems } from "../../format/steps/added-items.ts";
import { type TaskLabels, taskLabels } from "../../format/task/labels.ts";
import { withDelay } from "../../store/options/options.ts";
import type { ChildOptions } from "../context.ts";
import type { GroupItem } from "../workflow-context.ts";
import { CHILD, type ChildType, type JointTask } from "./children.ts";

const MAX_ITEMS = 10_000;

const SHARED = "a duplicate would be another task, which the group cannot count; leave duplicates out of the list";
const ITEM: Spec<ChildOptions> = {
  ...CHILD,
  [STRICT]: true,
  [MISPLACED]: {
    id: `a member's ID is generated, because ${SHARED}. Use a label to find it`,
    unique: SHARED,
    debounce: SHARED,
    after: "a member has no dependencies: await settled(), and then add it",
    queuems: "a member has no queue timeout: race settled() with a sleep",
  },
};

export interface PackedItems {
  readonly type: string;
  readonly count: number;
  readonly packed: ByteString;
}

/**
 * Takes the items as they are now, before its first `await`.
 * @param memberId has the length of their IDs
 * @throws QuorateError `INVALID_ARGUMENT`, `REQUEST_TOO_LARGE`
 */
export async function packItems(
  call: string,
  given: unknown,
  type: ChildType,
  { memberId, inherited }: { readonly memberId: string; readonly inherited: TaskLabels | undefined },
): Promise<PackedItems> {
  const { codec, store } = type.typeContext;
  const remedy = "return fewer items from each add";
  if (Array.isArray(given) && given.length > MAX_ITEMS)
    throw invalidArgument(`${call}: it has ${given.length} items, limit is ${MAX_ITEMS}; ${remedy}`);
  is.arrayOf(is.objectWith("an object { input, ...options }", "input"))(given, call, "items");
  const callOf = (at: number): string => `${call}: items[${at}]`;
  let packed = "";
  const items = (given as readonly GroupItem<unknown>[]).map(({ input: value, ...own }, at) => {
    const checked = checkOptions(callOf(at), own, ITEM);
    withDelay(callOf(at), checked, store.clock.wallClock());
    const { runAt, ...options } = checked;
    const labels = taskLabels({ ...inherited, ...options.labels }, callOf(at), "labels, with the parent's,");
    const input = codec.storeTaskInput(value, callOf(at));
    // JSON has no Infinity.
    const attempts = options.attempts && Math.min(options.attempts, Number.MAX_SAFE_INTEGER);
    packed += packAddedItem({ input, options: { ...options, attempts, dueMs: runAt?.getTime() } }, at);
    if (packed.length > MAX_PAYLOAD_BYTES)
      throw invalidArgument(
        `${call}: its first ${at + 1} items exceed the limit of ${MAX_PAYLOAD_BYTES} bytes; ${remedy}`,
      );
    return { input, options: { ...options, labels, id: memberId } };
  });
  for (const [at, { input, options }] of items.entries()) {
    const checking = type.checkStored(callOf(at), input, options);
    if (checking !== undefined) await checking;
  }
  return { type: type.typeContext.type, count: items.length, packed };
}

/** @throws QuorateError `MALFORMED` */
export function unpackItems(
  path: ByteString,
  packed: ByteString,
  inherited: TaskLabels | undefined,
): AddedItem<JointTask["options"]>[] {
  return unpackAddedItems<JointTask["options"]>(path, packed).map(({ input, options }) => ({
    input,
    options: { ...options, labels: { ...inherited, ...options.labels } },
  }));
}
