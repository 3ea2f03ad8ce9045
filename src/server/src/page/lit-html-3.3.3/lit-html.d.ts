// The parts of lit-html that the pages use. Only the type check in scripts/lint-scripts reads this file.
export interface TemplateResult {
  readonly strings: TemplateStringsArray;
  readonly values: unknown[];
}
export declare const html: (strings: TemplateStringsArray, ...values: unknown[]) => TemplateResult;
export declare const svg: (strings: TemplateStringsArray, ...values: unknown[]) => TemplateResult;
export declare const nothing: unique symbol;
export declare const render: (content: unknown, container: HTMLElement | DocumentFragment) => unknown;
