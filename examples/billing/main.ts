// Runs the billing service of examples/billing/README.md. The application is in app/, and harness/ starts it.
import { parseArgs } from "node:util";
import { Demo } from "../methods/support/demo.ts";
import { addDays } from "./app/tasks.ts";
import { startPostgres } from "./harness/postgres.ts";
import { startSystem } from "./harness/system.ts";

const { values } = parseArgs({ options: { postgres: { type: "string" } } });
// On Ctrl-C or an error, the Demo stops every process, removes the temporary data and exits.
const demo = new Demo();
const url = values.postgres ?? (await startPostgres(demo));
const { web, startWorker } = await startSystem(demo, url, (line) => console.log(`provider: ${line}`));
startWorker().stderr?.pipe(process.stderr);

const month = addDays(new Date(), 14 + 31)
  .toISOString()
  .slice(0, 7);
console.log(`Billing:    ${web}
Dashboard:  ${web}/dashboard/
${values.postgres === undefined ? `PostgreSQL: ${url}, with temporary data in ${demo.directory}\n` : ""}
Sign up, pay, bill a later month, and cancel. Ctrl-C stops the service.
  curl ${web}/signup -d "id=ada&email=ada@example.com&cents=4900"
  curl ${web}/webhook -d "id=checkout-1&customer=ada&cents=4900"
  curl ${web}/run -d "month=${month}"
  curl ${web}/cancel -d "id=ada"
  curl "${web}/customer?id=ada"
`);
