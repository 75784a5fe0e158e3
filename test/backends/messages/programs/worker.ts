/** Processes the soak channel until it is killed, and reports the handled numbers. Arguments: MODULE ADDRESS KIND. */
import type { Address } from "../../conformance/fixture.ts";
import { connectTo, type Kind } from "../fixture.ts";
import { openSoakChannel } from "../soak.ts";

const [module = "", address = "", kind] = process.argv.slice(2);
process.stdin.resume().on("end", () => process.exit());
const client = await connectTo(module, JSON.parse(address) as Address);

const batch: number[] = [];
let written: Promise<unknown> = Promise.resolve();

/**
 * Reports a handled number on stdout, and resolves once the report has left this process. The handler must wait for
 * this, because otherwise the message could be acknowledged and a kill could still lose the report.
 */
function report(value: number): Promise<unknown> {
  if (batch.push(value) === 1) {
    written = new Promise((resolve) => {
      setTimeout(() => process.stdout.write(`${JSON.stringify(batch.splice(0))}\n`, resolve), 5);
    });
  }
  return written;
}

await openSoakChannel(client, kind as Kind).process(({ value }) => report(value), { concurrency: 200 }).ended;
