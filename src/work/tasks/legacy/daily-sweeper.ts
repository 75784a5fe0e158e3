/**
 * Deletes the entries that earlier releases leave behind, in one worker of a type, soon after its start and then daily.
 * Without labels and former holders, that is two reads.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { FleetView } from "../../queue/fleet/fleet-view.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { Service } from "../store/service.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { deleteStaleHolders } from "./former-holders.ts";
import { deleteStaleLabels } from "./stale-labels.ts";

/** The delay of the first sweep. A worker that is not first looks again this often. */
const FIRST_MS = 600_000;
const SWEEP_MS = 86_400_000;

export function startDailySweeping(typeContext: TaskTypeContext, fleet: FleetView): Service {
  const onDue = (): void => {
    const isFirst = fleet.delayFor("trim", "labels") === 0;
    if (isFirst) loop.notify("");
    loop.after(isFirst ? SWEEP_MS : FIRST_MS, onDue);
  };
  const check = async (_: string, ctx: OperationContext): Promise<boolean> => {
    await deleteStaleLabels(typeContext, typeContext.keys.allLabelled, ctx);
    await deleteStaleHolders([typeContext], ctx);
    return false;
  };
  const loop = new CheckLoop(typeContext, "delete the entries of removed tasks", check, { isBackground: true });
  loop.after(FIRST_MS, onDue);
  return { close: () => loop.close() };
}
