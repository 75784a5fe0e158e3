/** Separate from `tracing.ts`, because public declarations must not refer to the optional `@opentelemetry/api`. */

/** Headers that may hold a trace context. */
export type Carrier = Readonly<Record<string, string>>;
