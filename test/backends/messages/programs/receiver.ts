/**
 * Receives three messages, acknowledges all but the first, and reports the first.
 * Arguments: MODULE ADDRESS KIND NAME close|stay.
 */
import { once } from "node:events";
import { text } from "../../../../src/client/kv/codec.ts";
import type { Address } from "../../conformance/fixture.ts";
import { type Message, openChannel } from "../channel.ts";
import { connectTo, type Kind } from "../fixture.ts";

const [module = "", address = "", kind, name = "", action] = process.argv.slice(2);
const client = await connectTo(module, JSON.parse(address) as Address);
const consumer = openChannel(client, kind as Kind, name, { codec: text, attempts: 100 }).consumer();
console.log(JSON.stringify("waiting"));
const messages: Message<string>[] = [];
// No timeout, so that only the consumer keeps this process alive.
while (messages.length < 3) messages.push(...(await consumer.receive()));
const first = messages[0]?.value;
// Skip duplicates of the first message and ignore failed acknowledgements. Both can occur if a short session expires on
// a busy machine.
await Promise.allSettled(messages.filter(({ value }) => value !== first).map((message) => message.ack()));
console.log(JSON.stringify(first));
if (action === "stay") await once(process.stdin.resume(), "end");
await client.close();
