// Package docs contains only tests, which compare the documents with the product:
//
//   - The commands in docs/api.md, examples/curl/README.md, docs/cron.md and docs/recipes.md run against a real coordd.
//   - The worker of docs/go.md and its test run in a module of their own, and so do the other Go samples. Each gets
//     TERM in the middle of its work. A drill deploys the services of docs/services.md again and again.
//   - examples/README.md describes all example programs, test/docs/sync.md all names of package sync, and docs/moving.md
//     those of the packages whose users it addresses.
//   - Links lead to pages and headings that exist.
package docs
