// Package deploy contains coordd's packaging: installable packages, container images and Kubernetes
// manifests. It is a separate module, which keeps its dependencies out of programs that import
// coordd.dev.
//
// `make test-packages` requires root. Without it, run `GOWORK=off go test -C deploy ./...`, which skips the
// tests that need containers.
package deploy
