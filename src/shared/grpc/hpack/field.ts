/**
 * A header field: a name and a value, both with one character (U+0000 to U+00FF) per byte.
 *
 * A field is created when it is decoded as a literal, and is shared from then on: an indexed field is the same object
 * in every request. Its size and validity are therefore computed only once.
 */

/** The per-entry overhead in a table, in octets (RFC 7541 §4.1). */
const OVERHEAD = 32;

export class Field {
  readonly name: string;
  readonly value: string;
  /** The size in octets, as counted by HPACK and SETTINGS_MAX_HEADER_LIST_SIZE. */
  readonly size: number;
  /** The reason why this field makes a message malformed (RFC 9113 §8.2.1), or null if the field is valid. */
  readonly validationError: string | null;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
    this.size = name.length + value.length + OVERHEAD;
    this.validationError = findFieldError(name, value);
  }
}

function findFieldError(name: string, value: string): string | null {
  // A colon is allowed only as the first character, where it marks a pseudo-header field.
  const start = name.charCodeAt(0) === COLON ? 1 : 0;
  if (name.length === start) return "a field without a name";
  for (let i = start; i < name.length; i++) {
    const code = name.charCodeAt(i);
    const isUpper = code >= UPPER_A && code <= UPPER_Z;
    if (code <= SPACE || code >= DELETE || code === COLON || isUpper) {
      return `the field name ${JSON.stringify(name)} contains an invalid character`;
    }
  }
  for (let i = 0; i < value.length; i++) {
    const code = value.charCodeAt(i);
    if (code === 0 || code === LINE_FEED || code === CARRIAGE_RETURN) {
      return `the value of ${name} contains CR, LF or NUL`;
    }
  }
  if (isBlank(value.charCodeAt(0)) || isBlank(value.charCodeAt(value.length - 1))) {
    return `the value of ${name} begins or ends with whitespace`;
  }
  return null;
}

function isBlank(code: number): boolean {
  return code === SPACE || code === TAB;
}

const TAB = 0x09;
const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const SPACE = 0x20;
const COLON = 0x3a;
const UPPER_A = 0x41;
const UPPER_Z = 0x5a;
const DELETE = 0x7f;
