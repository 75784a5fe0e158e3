/** What a consumer provides to a `Delivery`. */

import type { Store } from "../../../client/connection/store.ts";
import type { Encryption } from "../../../client/kv/encryption.ts";
import type { ByteString, Compare, RequestOp } from "../../../shared/wire/kv.ts";
import type { Starts } from "../../handlers/starts.ts";
import type { Layout } from "../../storage/layout.ts";
import type { AttemptCount } from "./attempt-count.ts";
import type { Claim } from "./claim.ts";
import type { DecodedMessage } from "./envelope.ts";

/** A message as read from the store, with its key and ID. */
export interface StoredMessage {
  readonly key: ByteString;
  readonly createRevision: number;
  readonly messageId: ByteString;
  readonly stored: DecodedMessage;
}

/** How an attempt ended: the message was removed from the queue, was requeued, or is to be retried after a delay. */
export type Settlement = "removed" | "requeued" | { readonly retryInMs: number };

/** The writes with which the owner of a queue ends an attempt. */
export interface OwnerSettlement {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly wakeKeys: readonly ByteString[];
  /** What becomes of the attempt's count. The owner itself deletes it with the message. */
  readonly attempt?: "counted" | "uncounted" | "deleted" | undefined;
}

export interface DeliveryParts {
  readonly store: Store;
  readonly layout: Layout;
  /** Describes the queue in warnings. */
  readonly source: string;
  /** Encrypts the reasons of dead letters. */
  readonly encryption?: Encryption | undefined;
  readonly claim: Claim;
  readonly message: StoredMessage;
  /** Fencing token, greater than that of every earlier attempt. */
  readonly fence: number;
  /** A comparison that succeeds only while this attempt holds the message. */
  readonly condition: Compare;
  readonly count: AttemptCount;
  readonly starts: Starts;
  /** Whether the claim covers the message's whole group, and so outlives this attempt. */
  readonly inGroup: boolean;
  readonly visibilityMs: number;
  readonly onEnd: (settlement: Settlement) => void;
}
