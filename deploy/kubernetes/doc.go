// Package kubernetes tests the Kubernetes manifests: the tls and plaintext variants, the components and
// the sample client. See docs/kubernetes.md for how to use them.
//
// No test uses an existing Kubernetes cluster. There are three levels:
//
//   - Most tests decode the manifests as the API server does, and check that they are consistent with
//     each other and with coordd.
//   - TestNodes (make test-packages) imitates the kubelet and starts real nodes, using a network
//     namespace in place of each pod.
//   - TestControlPlane (make test-kubernetes) adds a real API server, scheduler and controller manager
//     in a private network. It checks admission and placement, and runs the commands in the manual.
//
// TestControlPlane covers drains, machine loss, rolling updates and zones with three and five replicas. It
// checks every combination of components against the restricted Pod Security admission, and authenticates
// each client and redis-cli with tokens from the real API server. Backup, restore, membership changes and
// certificate renewal run with access control there, and without it in TestNodes.
//
// Third-party software is not run. The PodMonitor is tested by an HTTPS request with its settings, the
// cert-manager component by the names and usages of its certificates, and the openshift component by nodes
// with an arbitrary user ID.
package kubernetes
