/** The text of renewal-thread.ts with all that it imports. bundle.mjs writes this module. */
export declare const source: string;
