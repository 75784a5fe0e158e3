/** Reads a task type's settings. `quorate task` loads no other view. */

import { type SettingsView, viewSettings } from "../../tasks/admin/listing/settings-view.ts";
import type { Operator } from "../operator.ts";

/** Returns the settings that a type's workers have stored, and the running workers that differ. */
export function readTypeSettings(type: string, { q, call }: Operator): Promise<SettingsView> {
  return viewSettings(q.tasks.type(type).childType.typeContext, call);
}
