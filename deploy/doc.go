// Package deploy contains coordd's packaging: installable packages, container images and Kubernetes
// manifests. It is a separate module so that programs that import coordd.dev do not inherit its
// dependencies.
package deploy
