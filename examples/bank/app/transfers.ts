/** A transfer is one distributed transaction across both account services. */
import type { Participant, Quorate, ServiceHandle } from "quorate";
import type { Accounts } from "./accounts.ts";
import { type Booking, SERVICES, type Service, TRANSACTION_MS, type Transfer } from "./model.ts";

export type Services = Readonly<Record<Service, Participant<ServiceHandle<Accounts>>>>;

/** Is safe to repeat after any error: if the ID has a booking, it returns that and changes nothing. */
export function book(q: Quorate, services: Services, transfer: Transfer): Promise<Booking> {
  return q.transaction(
    async (tx) => {
      let status: Booking["status"] = "booked";
      for (const service of SERVICES) {
        const { earlier, isCovered } = await tx.on(services[service]).call("review", transfer);
        if (earlier !== null) return earlier;
        if (!isCovered) status = "declined";
      }
      // The counter is outside the transaction, so an abort leaves a gap in the numbers.
      const receipt = Number(await q.counter("receipts").add(1, { signal: tx.signal }));
      // A declined transfer is stored too. Otherwise a delayed copy of the request could still move the money.
      const booking: Booking = { ...transfer, status, receipt };
      for (const service of SERVICES) await tx.on(services[service]).call("book", booking);
      return booking;
    },
    { protocol: transfer.protocol, timeoutMs: TRANSACTION_MS, attempts: 10 },
  );
}
