/** The releases that messages name. */

/** The first whose workers deliver the messages of `tx.send`. */
export const FIRST_SENDING_RELEASE = "0.11";
/** The first whose workers run the relays of `tx.submit`. */
export const FIRST_RELAYING_RELEASE = "0.13";
