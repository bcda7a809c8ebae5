// The bundle with the script and the adapter.
import { readFileSync } from "node:fs";
import { compileFunction } from "node:vm";

export class Bundle {
  #evaluate;
  #shared;

  constructor(filename) {
    const module = readFileSync(filename, "utf8");
    this.#evaluate = compileFunction(module.replace(/\bexport\s*\{/, "return{"), [], { filename });
  }

  /**
   * Returns its exports for a page. The script keeps the state of its page in modules, so each page needs its own.
   * The adapter does not, and code that all pages share is optimized once.
   */
  exportsFor(frontEnd) {
    return frontEnd === "script" ? this.#evaluate() : (this.#shared ??= this.#evaluate());
  }
}
