import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MAX_NAME_LENGTH, type Xid, xidOf, xidText } from "./xid.ts";

/** Builds the row that `XA RECOVER` returns for a formatted XID. */
function recoverRowOf(text: string) {
  const [, gtrid = "", bqual = "", format = ""] = /^'(.*)','(.*)',(\d+)$/.exec(text) ?? [];
  assert.ok(Buffer.byteLength(gtrid) <= 64 && Buffer.byteLength(bqual) <= 64, `${text} is too long for XA`);
  return { formatID: Number(format), gtrid_length: gtrid.length, bqual_length: bqual.length, data: gtrid + bqual };
}

describe("names of XA branches", () => {
  const xids: Xid[] = [
    { transaction: "t-1", participant: "stock", thread: 7 },
    { transaction: "t".repeat(60), participant: "n".repeat(MAX_NAME_LENGTH), thread: 2 ** 32 - 1 },
    { transaction: "1", participant: "a/b_c.d-e", thread: 0 },
  ];
  for (const xid of xids) {
    test(`the XID of transaction ${xid.transaction} and participant ${xid.participant} is parsed from an XA RECOVER row with text or binary data`, () => {
      const row = recoverRowOf(xidText(xid));
      assert.deepEqual(xidOf(row), xid);
      assert.deepEqual(xidOf({ ...row, data: Buffer.from(row.data) }), xid);
      assert.deepEqual(xidOf({ ...row, formatID: String(row.formatID), gtrid_length: String(row.gtrid_length) }), xid);
    });
  }

  test("XIDs of other transaction managers are ignored", () => {
    const row = recoverRowOf(xidText({ transaction: "t-1", participant: "stock", thread: 7 }));
    assert.equal(xidOf({ ...row, formatID: 1 }), null);
    assert.equal(xidOf({ ...row, data: "t-1stock" }), null);
    assert.equal(xidOf({ ...row, data: "t-1stock#x" }), null);
  });
});
