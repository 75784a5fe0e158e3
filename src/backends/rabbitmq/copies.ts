/** The properties of the copies that retry, dead-letter and replay a message. */
import type { Message, Options } from "amqplib";
import { editProperties, type OwnHeaders } from "./encoded-properties.ts";
import type { Layout } from "./layout.ts";
import { HEADER, ORIGINAL, originOf, RESERVED } from "./properties.ts";
import { asHeaders, encodedPropertiesOf } from "./wire.ts";

const MAX_REASON_LENGTH = 4_000;

/** What a copy records about the message's progress. */
export interface Progress {
  /** The number of attempts used. */
  readonly attempts: number;
  /** Whether the last attempt ended in a crash or lost connection. */
  readonly interrupted?: boolean;
  /** Why the message is a dead letter. */
  readonly reason?: string | undefined;
  readonly deadAt?: number;
}

export class Copies {
  readonly #layout: Layout;
  readonly #username: string | null;

  /** @param username null if it can change, in which case no copy keeps its user ID */
  constructor(layout: Layout, username: string | null) {
    this.#layout = layout;
    this.#username = username;
  }

  /** @param delay the headers of a delayed message */
  of(raw: Message, { attempts, interrupted, reason, deadAt }: Progress, delay?: OwnHeaders): Options.Publish {
    const { exchange, routingKey } = originOf(raw, this.#layout);
    const isRouted = exchange !== "" || routingKey !== this.#layout.main;
    return this.#copy(raw, {
      ...delay,
      ...(isRouted && { [HEADER.exchange]: exchange, [HEADER.routingKey]: routingKey }),
      [HEADER.attempts]: attempts,
      [HEADER.interrupted]: interrupted === true ? true : undefined,
      [HEADER.reason]: reason?.slice(0, MAX_REASON_LENGTH),
      [HEADER.deadAt]: deadAt,
    });
  }

  /** A copy that records nothing, for a message whose headers leave no space in the frame. */
  bare(raw: Message): Options.Publish {
    return this.#copy(raw, null);
  }

  #copy(raw: Message, own: OwnHeaders | null): Options.Publish {
    const { userId, expiration, headers = {}, ...rest } = raw.properties;
    // The broker refuses another user's ID, and an expiration would delete a dead letter or shorten a delay.
    const keepsUserId = userId === this.#username;
    const displaced = Object.entries({ expiration, "user-id": keepsUserId ? undefined : userId })
      .filter(([name, value]) => value !== undefined && !(ORIGINAL + name in headers))
      .map(([name, value]) => [ORIGINAL + name, String(value)] as const);
    const added = own === null ? {} : { ...Object.fromEntries(displaced), ...own };
    const rename = (name: string): string | null => {
      if (!RESERVED.test(name) || name === HEADER.sentAt || name.startsWith(ORIGINAL)) return name;
      // The broker would route the copy by CC, and could take the history in x-death for a cycle.
      const isDisplaced =
        name === "CC" || (name === "x-death" && !(HEADER.attempts in headers || HEADER.sentAt in headers));
      return isDisplaced && own !== null && !(ORIGINAL + name in headers) ? ORIGINAL + name : null;
    };
    const encoded = encodedPropertiesOf(raw);
    if (encoded !== undefined) {
      const edited = editProperties(encoded, { rename, added, keepsUserId });
      return { mandatory: true, messageId: rest.messageId, headers: asHeaders(edited, own === null) };
    }
    const kept = Object.entries(headers).flatMap(([name, value]) => {
      const renamed = rename(name);
      return renamed === null ? [] : [[renamed, value] as const];
    });
    const table = { ...Object.fromEntries(kept), ...added };
    return { ...rest, ...(keepsUserId && { userId }), persistent: true, mandatory: true, headers: table };
  }
}
