/** The final check. It only reads, so the bank must have recovered by itself. */
import { check, checkEqual } from "../../methods/support/check.ts";
import { until } from "../../methods/support/until.ts";
import { ACCOUNTS, type Booking, OPENING_BALANCE, SERVICES, type Service, TOTAL } from "../app/model.ts";
import { readStorage } from "./storage.ts";
import type { System } from "./system.ts";

type Values = ReadonlyMap<string, unknown>;

export async function verify(
  { q, storage, processes }: System,
  acknowledged: ReadonlyMap<string, Booking>,
): Promise<void> {
  async function settled(service: Service): Promise<Values> {
    const { inDoubt, values } = await readStorage(service, storage[service]);
    checkEqual(`branches in doubt in ${service}`, inDoubt, []);
    for (const account of ACCOUNTS[service]) check(values.has(`statement/${account}`), `${account} has no statement`);
    return values;
  }

  const { failedAudit, ...ledgers } = await until("the bank to settle", async () => {
    checkEqual("transactions in doubt", await q.transactions.list(), []);
    const failed = await q.kv.get("audit/failed");
    check((failed ?? (await q.kv.get("audit/passed"))) !== null, "the auditor has not reported");
    return { failedAudit: failed?.value, east: await settled("east"), west: await settled("west") };
  });
  console.log("Nothing is in doubt.");

  const balances = new Map<string, number>();
  for (const service of SERVICES)
    for (const account of ACCOUNTS[service])
      balances.set(account, Number(ledgers[service].get(`balance/${account}`) ?? OPENING_BALANCE));
  checkEqual("the total", sum([...balances.values()]), TOTAL);
  check(failedAudit === undefined, `an audit failed: ${failedAudit}`);
  console.log(`The total is exact: ${TOTAL}.`);

  const bookings = bookingsIn(ledgers.east);
  for (const booking of [...acknowledged.values(), ...bookings, ...bookingsIn(ledgers.west)])
    for (const service of SERVICES)
      checkEqual(`${booking.id} in ${service}`, ledgers[service].get(`booking/${booking.id}`), booking);
  checkEqual("different receipt numbers", new Set(bookings.map(({ receipt }) => receipt)).size, bookings.length);
  // A transfer that was applied twice keeps the total, but not these sums.
  const booked = bookings.filter(({ status }) => status === "booked");
  for (const [account, balance] of balances) {
    const moved = (side: "from" | "to"): number =>
      sum(booked.filter((booking) => booking[side] === account).map(({ amount }) => amount));
    checkEqual(`the balance of ${account}`, balance, OPENING_BALANCE + moved("to") - moved("from"));
    check(balance >= 0, `${account} is overdrawn: ${balance}`);
  }
  const threePhase = booked.filter(({ protocol }) => protocol === "3pc").length;
  const counts = `${booked.length - threePhase} by 2PC, ${threePhase} by 3PC, ${bookings.length - booked.length} declined`;
  console.log(`Each acknowledged transfer was booked once: ${counts}.`);

  for (const { name, crashes } of Object.values(processes).flat()) checkEqual(`unplanned exits of ${name}`, crashes, 0);
}

function bookingsIn(values: Values): Booking[] {
  return [...values].filter(([key]) => key.startsWith("booking/")).map(([, value]) => value as Booking);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
