// Prints the runs of a benchmark as the table that `cargo xtask figures` reads.

/** How often a benchmark runs. */
export const RUNS = Number(process.env.RUNS ?? 3);

/** Formats the median of the runs, and their range if they differ. */
export function summary(values, digits = 0) {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
  const [median, least, most] = [middle, sorted[0], sorted.at(-1)].map((it) => it.toFixed(digits));
  return least === most ? median : `${median} (${least}–${most})`;
}

export function printTable(head, rows) {
  for (const cells of [head, head.map(() => "---"), ...rows])
    console.log(`| ${cells.join(" | ")} |`);
}
