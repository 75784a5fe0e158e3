import { nodeClock } from "../../../shared/node/clock.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import type { MessageProcessor, MessageProcessorOptions } from "../../work/interfaces.ts";
import { type Handled, Processor, type Source } from "../../work/queue/processor.ts";

/** Runs the built-in processor on a broker's consumer. The caller has validated `handle` and `options`. */
export function startProcessor<Message extends Handled>(
  consumer: Source<Message>,
  handle: (message: Message) => Promise<unknown>,
  options: MessageProcessorOptions & { readonly attempts: number },
): MessageProcessor {
  return new Processor({ clock: nodeClock, random: nodeRandom() }, consumer, handle, options);
}
