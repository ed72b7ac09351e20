// The database statements that were running at a kill.

/**
 * The result of a kill at one node. Old audit records have no statements.
 * @typedef {object} NodeResult
 * @property {string} [name]
 * @property {number} destroyed
 * @property {number} [gone]
 * @property {number} left
 * @property {number} [statements_cancelled]
 * @property {number} [statements_may_run]
 * @property {boolean} [statements_checked]
 */

/**
 * statements adds up the statements of all nodes. The suffix continues a sentence, and is empty if none was running.
 * @param {NodeResult & {nodes?: NodeResult[]}} kill the result of a kill, or its audit record
 * @returns {{suffix: string}}
 */
export function statements(kill) {
  const nodes = kill.nodes?.length ? kill.nodes : [{ ...kill, name: "this node" }];
  const cancelled = nodes.reduce((sum, n) => sum + (n.statements_cancelled ?? 0), 0);
  const mayRun = nodes.reduce((sum, n) => sum + (n.statements_may_run ?? 0), 0);
  const unchecked = nodes.filter((n) => !n.statements_checked && (n.destroyed || n.gone || n.left)).map((n) => n.name);
  const parts = [];
  if (cancelled + mayRun > 0) parts.push(`${cancelled} canceled, ${mayRun} may still be running`);
  if (unchecked.length) parts.push(`not checked on ${unchecked.join(", ")}`);
  return { suffix: parts.length ? `; statements: ${parts.join("; ")}` : "" };
}
