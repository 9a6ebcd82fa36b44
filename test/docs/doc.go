// Package docs tests the documentation against the product:
//
//   - The tutorial is followed step by step, in three terminals.
//   - The commands in docs/api.md, examples/curl/README.md, docs/cron.md, docs/queues.md and docs/recipes.md run
//     against a real coordd.
//   - The Go samples are built in a separate module, and each receives SIGTERM while it is working.
//     The test shown in README.md runs too.
//   - A deployment drill repeatedly redeploys the services from docs/services.md.
//   - Every link must resolve, and every Go identifier in docs/go.md and docs/semantics.md must exist.
package docs
