/** Finds the workers that cannot take part in a group. Those of 0.11 neither count a member's end nor report it to the parent. */
import type { CallOptions } from "../../../connection/store.ts";
import { getPrefixOp, readNamed } from "../../../kv/multi-read.ts";
import { decodeRegistration } from "../../handlers/worker-registry.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { describeWorker, workerSettingsOf } from "../store/worker-settings.ts";

/** Returns why no member may be added now, or null. */
export async function whyGroupsWait(
  parent: TaskTypeContext,
  members: TaskTypeContext,
  call: CallOptions,
): Promise<string | null> {
  const types = [parent, members];
  const reads = types.map(({ layout }) => getPrefixOp(layout.registrations));
  const { registries } = await readNamed(parent.store, { registries: reads }, call);
  for (const [at, { type }] of types.entries()) {
    const older = registries[at]?.kvs.find((kv) => decodeRegistration(kv).hasGroups !== true);
    if (older === undefined) continue;
    const worker = `the worker of ${JSON.stringify(type)} in ${describeWorker(workerSettingsOf(older))}`;
    return `${worker} is older than release 0.12, and cannot take part in a group; upgrade or stop it`;
  }
  return null;
}
