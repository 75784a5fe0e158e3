/** Mutants of `partitions.call()` and `run()`. */
import type { Mutant } from "../mutant.ts";

const routedCall = "src/client/coordination/partitions/routed-call.ts";
const common = { module: "coordination", engine: "any", profile: "routing" } as const;

export const routing: readonly Mutant[] = [
  {
    ...common,
    name: "routed-call-repeats-lost-response",
    description: "A call that is not idempotent is repeated after its connection broke, and runs twice.",
    source: "RFC 9110, section 9.2.2",
    patches: [
      {
        file: routedCall,
        text: "(!idempotent || ++failures === MAX_FAILURES)",
        replacement: "++failures === MAX_FAILURES",
      },
    ],
  },
  {
    ...common,
    name: "routed-call-repeats-failed-redirect",
    description: "Any failure to connect counts as undelivered, even one that follows the owner's response.",
    source: "The first draft of partitions.call()",
    patches: [
      {
        file: "src/client/connection/not-delivered.ts",
        text: "  if (others.length === 0) return true;",
        replacement: "  if (failures.length > 0) return true;",
      },
    ],
  },
  {
    ...common,
    name: "routed-call-abandons-former-owner",
    description: "A call that is not idempotent turns to the successor, although the former owner may have run it.",
    source: "A handover can overtake a response",
    patches: [
      {
        file: routedCall,
        text: "idempotent ? this.#cancelIfReplaced(owner, attempt) : null;",
        replacement: "this.#cancelIfReplaced(owner, attempt);",
      },
    ],
  },
  {
    ...common,
    name: "key-queue-starts-every-call",
    description: "The callbacks of one key run concurrently.",
    source: "A queue that only counts",
    patches: [
      {
        file: "src/client/context/keyed-queue.ts",
        text: "if (queue.size > 1) {",
        replacement: "if (queue.size < 1) {",
      },
    ],
  },
  {
    ...common,
    name: "former-owner-checked-only-locally",
    description:
      "A fenced write checks its hold only in the client, so an owner that was frozen writes after its successor has started.",
    source: "Kleppmann 2016",
    patches: [
      {
        file: "src/client/session/fenced-write.ts",
        text: "[...fences, ...request.compare]",
        replacement: "request.compare",
      },
    ],
  },
];
