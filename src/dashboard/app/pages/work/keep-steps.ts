/** What an operator confirms for a retry with `keepSteps`. */
export const KEEP_STEPS =
  "The steps that followed the failure do not run again. That is right for a finally block or another branch. If a catch block has undone earlier work, retry from that work's step instead.";

/** The same for a cancellation. */
export const KEEP_STEPS_AND_CANCEL =
  "Cleanup steps run although other steps followed the failure. Check first that they repeat nothing that those have undone.";
