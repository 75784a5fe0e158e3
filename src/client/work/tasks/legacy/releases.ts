/** The releases that messages name. */

/** The first whose workers deliver the messages of `tx.send`. */
export const FIRST_SENDING_RELEASE = "0.11";
