import type { DefaultsVersion } from "../../shared/arguments/defaults.ts";

/** A participant is created without a client, so it takes the `defaults` of the last client with some that has used it. */
export const participantDefaults: WeakMap<object, DefaultsVersion> = new WeakMap();
