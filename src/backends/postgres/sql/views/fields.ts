/** Expressions that convert a field from the SQL function `inspect_fields`. `s` is the schema's quoted name. */

export function time(s: string, field: string): string {
  return `to_timestamp(${s}.inspect_number(${field}) / 1000.0)`;
}

export function text(s: string, field: string): string {
  return `${s}.inspect_text(${s}.inspect_bytes(${field}))`;
}
