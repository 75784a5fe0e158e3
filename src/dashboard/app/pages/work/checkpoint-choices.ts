/** The two ways to retry a task that has a checkpoint, and what an operator confirms for each. */
export const CHECKPOINT_CHOICES = [
  {
    keepCheckpoint: true,
    label: "Continue from checkpoint",
    labelFor: (which: string): string => `Continue ${which} from checkpoints`,
    note: "The work before a checkpoint does not run again, so it must not have been undone.",
  },
  {
    keepCheckpoint: false,
    label: "Restart without checkpoint",
    labelFor: (which: string): string => `Restart ${which} without checkpoints`,
    note: "Checkpoints are deleted, and the work before them runs again.",
  },
] as const;
