/** What to wait for or to do when the report blocks a step. */

import { SECRET_ENTRY } from "../../work/encryption/secrets/format.ts";

export const REMEDIES = {
  values:
    "Wait for tasks and messages: a finished task stays for its keepMs (default: a day, or 14 days if it has failed), and a topic's message for its retention. Waiting does not remove dead letters: replay or purge them.",
  schedules:
    "Put the schedules again once the deploy has finished: they do not expire. A scheduler with the codec only moves encrypted ones to the first key.",
  entities:
    "Call reencrypt() of the entity type once the deploy has finished: waiting does not convert an idle entity.",
  otherKeys: "Put your own keys again, or delete them: nothing converts them.",
  firstKey: "Deploy another key as the first, or decryptOnly, to the clients that encrypt with the key.",
  encrypt: "To turn encryption on, first deploy stage 2 (allowPlaintext) to every client.",
  decrypt: "To turn encryption off, first deploy stage 1 (decryptOnly) to every client.",
  otherTypes: "Keep the codec until the other types' encrypted values are gone.",
  unknownClients:
    "Give the codec to the clients whose keys are unknown, or stop them during the check. One that exited without q.close() counts for up to 10 minutes.",
  unreadable: "Check again with the latest release. If values remain unreadable, remove their tasks or messages.",
  transaction: "Wait for the transaction, or resolve it if it is in doubt.",
} as const;

/** The store cannot tell a client without the codec from one that has failed to list its keys, so the operator has to decide. */
export function turnedOffRemedy(location: string): string {
  const prefix = `${location}//${/^(?:topic|entity)\//.test(location) ? "" : "g/"}format/${SECRET_ENTRY}`;
  return `If encryption of ${location} is turned off, and no process has encrypted() for it, delete its list of former keys with quorate del --prefix. The prefix is ${prefix}`;
}
