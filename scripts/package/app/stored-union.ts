// Another file can name this union, but not its members.
interface Paid {
  paidAt: Date;
}
interface Declined {
  reason: string;
}
export type Charge = Paid | Declined;
