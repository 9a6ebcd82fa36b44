package kubernetes

import (
	"net/http"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// testAdmission submits the pods of all manifests under the restricted Pod Security Standard. Applying a StatefulSet
// would prove nothing, because the standard is enforced only for pods.
func testAdmission(c *controlPlane) {
	t := c.t
	for _, account := range []string{"coordd", "shop"} {
		c.put(c.path("serviceaccounts/"+account), `{apiVersion: v1, kind: ServiceAccount}`)
	}
	pods := map[string]corev1.PodTemplateSpec{
		"sample client":    sampleClient(t),
		"plaintext":        build(t, "plaintext").set.Spec.Template,
		"existing overlay": build(t, overlay(t, with()+existingOverlay)).set.Spec.Template,
		"backups":          build(t, overlay(t, with(components(t)...)+block(t, "COORDD_BACKUP_DIR"))).set.Spec.Template,
	}
	for _, names := range combinations(t) {
		pods["tls "+strings.Join(names, " ")] = build(t, overlay(t, with(names...))).set.Spec.Template
	}
	data := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}
	for name, template := range pods {
		pod := corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
		pod.Name = "test"
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "data", VolumeSource: data})
		if err := c.request(http.MethodPost, c.path("pods?dryRun=All"), pod, nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		// Negative control: the baseline standard allows this pod, but the restricted one does not.
		pod.Spec.Containers[0].SecurityContext.Capabilities = nil
		err := c.request(http.MethodPost, c.path("pods?dryRun=All"), pod, nil)
		if err == nil || !strings.Contains(err.Error(), "violates PodSecurity") {
			t.Errorf("%s with default capabilities: got %v, want a PodSecurity violation", name, err)
		}
	}
}
