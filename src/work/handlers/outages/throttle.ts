/** How an outage restricts a consumer's claims. `outage.ts` decides it, and `../../queue/fetcher.ts` obeys it. */
import type { StoredOutage } from "../worker-registry.ts";

export interface Throttle {
  /** `none` also releases the prefetched messages. Each new throttle with `one` permits one more claim. */
  readonly claims: "all" | "one" | "none";
  readonly ownsPartitions: boolean;
  /** The IDs of messages that stay in the queue for other consumers. The set may grow. Replace it to claim them again. */
  readonly passedOver?: ReadonlySet<string> | undefined;
  /** What the worker registry shows. */
  readonly outage?: StoredOutage | undefined;
}

export const UNTHROTTLED: Throttle = { claims: "all", ownsPartitions: true };

export interface ClaimControl {
  setThrottle(throttle: Throttle): void;
  /** Records that a message returns to its place, so that claiming it again lets no later message pass. */
  recordReleased(messageId: string): void;
  /** Whether the last scan found no other consumer that claims. */
  isAlone(): boolean;
}
