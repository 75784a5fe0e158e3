/** Words the remedies of errors for the dashboard's visitors, who have buttons and no options. */
import type { Remedy, Wording } from "../../work/display.ts";

export const BUTTONS: Readonly<Record<Remedy["action"], string>> = {
  retry: "Retry",
  keepSteps: "Keep steps and rerun",
  keepCheckpoint: "Continue from checkpoint",
  dropCheckpoint: "Restart without checkpoint",
  retryFrom: "Retry from here",
  rewind: "Rewind to here",
  remove: "Remove",
  cancel: "Cancel task",
  cancelKeepingSteps: "Keep steps and cancel",
};

export const AS_BUTTONS: Wording = {
  selector: ({ kind, name, occurrence }) =>
    `the ${kind} ${JSON.stringify(name)}${occurrence > 1 ? ` #${occurrence}` : ""}`,
  remedy: (remedy) => {
    const step = "from" in remedy ? ` at ${AS_BUTTONS.selector(remedy.from)}` : "";
    const page = remedy.type === undefined ? "" : ` on the page of the task ${JSON.stringify(remedy.id)}`;
    return `"${BUTTONS[remedy.action]}"${step}${page}`;
  },
};
