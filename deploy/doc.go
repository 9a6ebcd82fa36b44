// Package deploy contains coordd's packaging: installable packages, container images and Kubernetes
// manifests. It is a separate module, which keeps its dependencies out of programs that import
// coordd.dev.
package deploy
