// Package docs contains only tests, which compare the documents with the product:
//
//   - The commands in docs/api.md, examples/curl/README.md, docs/cron.md and docs/recipes.md run against a real coordd.
//   - The worker of docs/go.md and its test run in a module of their own, and so do the other Go samples. Each gets
//     TERM in the middle of its work. A drill deploys the services of docs/services.md again and again.
//   - Links lead to pages and headings that exist. The Go names in docs/go.md and docs/semantics.md exist too.
package docs
