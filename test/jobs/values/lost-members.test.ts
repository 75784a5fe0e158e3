/** Which members of subclasses, clones and documents survive, without a store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { Decimal } from "decimal.js";
import { structured } from "../../../src/client/codec/index.ts";
import { replicate, restore } from "../../../src/integrations/isolated/replicas.ts";
import { ClassRegistry } from "../../../src/shared/arguments/classes.ts";
import { valueOf } from "../../../src/work/tasks/format/steps/step-format.ts";
import { readable } from "../../../src/work/tasks/readable.ts";
import { TaskCodec } from "../../../src/work/tasks/store/task-codec.ts";

function storing(classes = {}, given?) {
  const codec = new TaskCodec("t", given, new Map(), new ClassRegistry().add(classes));
  return (value) => codec.revive(valueOf({ value: codec.encodeWhole(value, "it") }), "it");
}

/** The ways in which a value reaches other code. */
function routes(classes = {}) {
  const [copy, registry] = [storing(classes), new ClassRegistry().add(classes)];
  const isolate = (value) => restore(structuredClone(replicate(value, registry)), registry);
  return [copy, (value) => copy(copy(value)), (value) => copy(isolate(value))];
}

function assertLost(value, ...names) {
  for (const name of names)
    assert.throws(() => value[name], { code: "RESULT_NOT_STORED", message: new RegExp(`"${name}".*toJSON.*classes`) });
}

class Payment {
  cents;
  kind = "payment";
  _text?: string;
  constructor(cents) {
    this.cents = cents;
  }
  get isLarge() {
    return this.cents > 100;
  }
  signed() {
    return this.cents;
  }
  booking() {
    return `book ${this.signed()}`;
  }
  text() {
    return (this._text ??= `${this.cents} cents`);
  }
}

class Refund extends Payment {
  override kind = "refund";
  reason = "damaged";
  note = undefined;
  get isApproved() {
    return true;
  }
  override signed() {
    return -this.cents;
  }
  approve() {
    return this.isApproved;
  }
}

for (const [title, finish] of Object.entries({ "": (payment) => payment, ", also if it is sealed": Object.seal })) {
  test(`an unregistered subclass keeps only the members of its ancestor that it has not replaced${title}`, () => {
    const classes = { Payment: { class: Payment, fromJSON: ({ cents }) => finish(new Payment(cents)) } };
    for (const copy of [...routes(classes), storing(classes, structured())]) {
      const original = new Refund(500);
      original.text();
      const refund = copy(original);
      assertLost(refund, "signed", "approve", "isApproved", "reason", "kind");
      assert.throws(() => refund.booking(), /"signed"/);
      assert.deepEqual(
        [refund.constructor, refund.cents, refund.isLarge, refund.text(), refund.note],
        [Payment, 500, true, "500 cents", undefined],
      );
      assert.deepEqual(copy(new Payment(5)), new Payment(5));
    }
  });
}

test("a subclass keeps the fields that fromJSON copies, and everything if it is registered or fromJSON chooses it", () => {
  const assigning = { class: Payment, fromJSON: (json) => Object.assign(new Payment(0), json) };
  const { kind, reason } = storing({ Payment: assigning })(new Refund(5));
  assert.deepEqual([kind, reason], ["refund", "damaged"]);
  const choosing = { class: Payment, fromJSON: ({ kind, cents }) => new (kind === "refund" ? Refund : Payment)(cents) };
  const own = { class: Refund, fromJSON: ({ cents }) => new Refund(cents) };
  for (const copy of [{ Payment: choosing }, { Payment: assigning, Refund: own }].flatMap((classes) =>
    routes(classes),
  )) {
    const refund = copy(new Refund(5));
    assert.deepEqual([refund, refund.booking(), refund.approve()], [new Refund(5), "book -5", true]);
  }
});

test("a listing shows what was stored of a subclass, although its ancestor's toJSON reads a lost member", () => {
  const toJSON = (payment) => ({ signed: payment.signed() });
  const copy = storing({ Payment: { class: Payment, toJSON, fromJSON: ({ signed }) => new Payment(signed) } });
  assert.deepEqual(readable(copy([new Refund(5)])), [{ signed: -5 }]);
});

test("the fields that a subclass adds to a collection are lost", () => {
  for (const [Base, members] of [
    [Array, [1]],
    [Set, [1]],
    [Map, [[1, 2]]],
  ]) {
    class Result extends Base {
      command = "UPDATE";
      cursor = undefined;
    }
    const make = (Class) => (Base === Array ? Class.from(members) : new Class(members));
    for (const copy of routes()) {
      const result = copy(Object.defineProperty(make(Result), "count", { value: 0 }));
      assertLost(result, "count", "command");
      assert.deepEqual([result, result.cursor], [make(Base), undefined]);
    }
  }
  const match = runInNewContext('/b/.exec("ab")');
  assert.deepEqual([storing()(match), storing()(match).index], [["b"], undefined]);
});

test("registered clones that share a prototype keep their own settings", () => {
  const Exact = Decimal.clone({ precision: 40 });
  const entry = (Class) => ({ class: Class, fromJSON: (json) => new Class(json) });
  for (const copy of routes({ Decimal: entry(Decimal), Exact: entry(Exact), Renamed: entry(Exact) })) {
    const sums = copy([Decimal, Exact].map((Class) => new Class("123456.123456789012345678"))).map((n) => n.plus(1));
    assert.deepEqual(sums.map(String), ["123457.12345678901235", "123457.123456789012345678"]);
  }
});

test("is recognizes another copy of a class and its subclasses, and gets no plain data", () => {
  const Copy = runInNewContext(`(${String(Payment)})`);
  class Credit extends Copy {
    signed() {
      return 0;
    }
  }
  const is = (value) => "cents" in value;
  for (const copy of routes({ Payment: { class: Payment, is, fromJSON: ({ cents }) => new Payment(cents) } })) {
    const [payment, credit, data] = copy([new Copy(5), new Credit(5), { cents: 5 }]);
    assert.deepEqual([payment, payment.signed(), data], [new Payment(5), 5, { cents: 5 }]);
    assertLost(credit, "signed");
  }
});

test("an unset field of a document is undefined, and the getters of other instances are not called", () => {
  const read = new Set();
  const model = (holder) =>
    new (class {
      [holder] = { total: 1, password: "secret" };
      get coupon() {
        read.add(holder);
        return this[holder].coupon;
      }
      get password() {
        return this[holder].password;
      }
      get initial() {
        return this[holder].name[0];
      }
      get posts() {
        return Promise.reject(new Error("not connected"));
      }
      toJSON() {
        return { total: this[holder].total };
      }
    })();
  for (const copy of routes()) {
    for (const document of copy([model("_doc"), model("dataValues")])) {
      assert.deepEqual([document.total, "coupon" in document], [1, false]);
      assertLost(document, "password", "initial", "posts");
    }
    assertLost(copy(model("fields")), "coupon");
  }
  assert.deepEqual([...read], ["_doc", "dataValues"]);
});

test("a subclass leaves an instance alone that fromJSON shares", () => {
  class Currency {
    code;
    constructor(code) {
      this.code = code;
    }
    toJSON() {
      return { code: this.code };
    }
    format() {
      return `5 ${this.code}`;
    }
  }
  class InvoiceCurrency extends Currency {
    note = "net";
    format() {
      return `${this.code} 5`;
    }
  }
  class Coin extends Currency {}
  for (const shared of [new Currency("EUR"), new Coin("EUR")]) {
    const before = Object.getOwnPropertyDescriptors(shared);
    for (const route of routes({ Currency: { class: Currency, fromJSON: () => shared } }))
      assert.equal(route(new InvoiceCurrency("EUR")), shared);
    assert.deepEqual([Object.getOwnPropertyDescriptors(shared), shared.format()], [before, "5 EUR"]);
  }
});

test("a fromJSON that converts its argument in place converts the data of a subclass once", () => {
  class Invoice {
    lines;
    constructor(lines) {
      this.lines = lines;
    }
    toJSON() {
      return { lines: this.lines.map(({ amount }) => ({ amount: amount * 100 })) };
    }
  }
  class Draft extends Invoice {
    preview() {}
  }
  const fromJSON = ({ lines }) => {
    for (const line of lines) line.amount /= 100;
    return new Invoice(lines);
  };
  for (const route of routes({ Invoice: { class: Invoice, fromJSON } })) {
    const copy = route(new Draft([{ amount: 12 }]));
    assert.deepEqual(copy.lines, [{ amount: 12 }]);
    assertLost(copy, "preview");
  }
});

test("an identity map keeps the instances in the fields of a subclass", () => {
  class Order {
    id = 1;
    payment = new Payment(5);
  }
  class GiftOrder extends Order {
    wrap() {}
  }
  const known = new Map();
  const classes = {
    Payment: { class: Payment, fromJSON: ({ cents }) => new Payment(cents) },
    Order: { class: Order, fromJSON: (json) => Object.assign(known.getOrInsert(json.id, new Order()), json) },
  };
  for (const route of routes(classes)) assert.deepEqual(route(new GiftOrder()).payment, new Payment(5));
});
