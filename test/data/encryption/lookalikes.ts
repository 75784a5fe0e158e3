/** Users' values that look like the library's markers, around real ciphertexts of `SECRET`. */
import { encrypted } from "../../../src/integrations/encryption/index.ts";

export const KEYS = [{ id: "k", secret: Buffer.alloc(32, 1) }];
export const CODEC = encrypted({ keys: KEYS });
export const SECRET = "4242-4242";
/** Valid as an encrypted value, text and error. */
export const CIPHERTEXT = String(CODEC.encode({ error: { name: "Error", message: SECRET } }));
export const ENVELOPE = { "$quorate.text": CIPHERTEXT };

export const TEXTS = [
  CIPHERTEXT,
  `${CIPHERTEXT} `,
  `failed: ${CIPHERTEXT}`,
  `the task 1 failed: ${CIPHERTEXT}`,
  `its dependency 1\nfailed: é failed: ${CIPHERTEXT}  `,
  "quorate.enc:1:unknown:é",
  "quorate.enc:",
  "devalue:[1]",
  JSON.stringify(ENVELOPE),
  "#2000000 0.0",
  '#"not stored"',
  "",
];
