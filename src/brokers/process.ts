import { nodeRandom } from "../shared/node/random.ts";
import type { MessageProcessor, MessageProcessorOptions } from "../work/api/interfaces.ts";
import type { MessageFailures } from "../work/handlers/message-failures.ts";
import type { WorkerStart } from "../work/handlers/running-workers.ts";
import { type Handled, Processor, type Source } from "../work/queue/processor.ts";

/** Runs the built-in processor on a broker's consumer. The caller has validated `handle` and `options`. */
export function startProcessor<Message extends Handled>(
  consumer: Source<Message> & WorkerStart["consumer"] & { readonly failures: MessageFailures },
  handle: (message: Message) => Promise<unknown>,
  options: MessageProcessorOptions & { readonly attempts: number },
  untraced: WorkerStart["handler"],
): MessageProcessor {
  const { clock, workers } = consumer.failures.handlers;
  const processor = new Processor({ clock, random: nodeRandom() }, consumer, handle, options);
  return workers.track(processor, { handler: untraced, consumer, replace: options.replace });
}
