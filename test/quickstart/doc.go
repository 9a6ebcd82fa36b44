// Package quickstart is a smoke test of the coordd and coordctl commands that a new user tries first. It is the last
// step of `make test`, and the only step that starts real processes. It requires only a shell, and its assertions do
// not depend on timing.
package quickstart
