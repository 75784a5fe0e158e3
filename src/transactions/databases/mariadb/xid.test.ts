import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { checksumOf, MAX_NAME_LENGTH, newXid, type Xid, xidOf, xidText } from "./xid.ts";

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

  test("an XID on MySQL is padded to the limits of XA, also with the longest names", () => {
    const threePhase = `quorate-3pc-${"f".repeat(16)}-${"z".repeat(13)}-${"z".repeat(11)}`;
    for (const [branch, checksum] of [
      ...xids.map((xid) => [xid]),
      [{ ...xids[1], transaction: threePhase }, 2 ** 31 - 1],
    ]) {
      const xid = newXid(branch, checksum, "mysql");
      const [, gtrid, bqual, formatID] = /^X'([\da-f]{128})','(.{64})',(\d+)$/.exec(xidText(xid));
      const parsed = xidOf({
        formatID,
        gtrid_length: 64,
        data: Buffer.concat([Buffer.from(gtrid, "hex"), Buffer.from(bqual)]),
      });
      assert.deepEqual([parsed, checksumOf(parsed)], [xid, checksum]);
    }
  });

  test("XIDs of other transaction managers are ignored", () => {
    const row = recoverRowOf(xidText({ transaction: "t-1", participant: "stock", thread: 7 }));
    assert.equal(xidOf({ ...row, formatID: 1 }), null);
    assert.equal(xidOf({ ...row, data: "t-1stock" }), null);
    assert.equal(xidOf({ ...row, data: "t-1stock#x" }), null);
  });
});
