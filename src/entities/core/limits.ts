/** The limits of one call. Together they keep its write within etcd's 128 operations and 1.5 MiB, also when encrypted. */

/** For each of the state, a call's arguments, and all alarms with their arguments. */
export const MAX_VALUE_BYTES: number = 128 * 1024;
/** A result may contain the state. */
export const MAX_RESULT_BYTES: number = 2 * MAX_VALUE_BYTES;
/** The tasks and messages of one method or alarm. */
export const MAX_EFFECTS = 32;
export const MAX_EFFECT_BYTES: number = 512 * 1024;
