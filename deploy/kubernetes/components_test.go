package kubernetes

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"coordd.dev/internal/testenv"
)

const credentialsFile = "components/rights/credentials.json"

// TestComponentsAreIndependent checks that each component has its effect in every combination, and no other has it.
func TestComponentsAreIndependent(t *testing.T) {
	for _, names := range combinations(t) {
		m := build(t, overlay(t, with(names...)))
		pod := m.set.Spec.Template.Spec
		_, environ := m.commandLine(t, "coordd-0", "default")
		for _, effect := range []struct {
			component, what string
			present         bool
		}{
			{"rights", "a mounted token", *pod.AutomountServiceAccountToken},
			{"rights", "optional client certificates", !slices.Contains(environ, "COORDD_CLIENT_CERT_AUTH=true")},
			{"rights", "authenticated metrics", slices.Contains(environ, "COORDD_METRICS_AUTH=true")},
			{"rights", "a credentials file", m.mountPath("credentials") != ""},
			{"cert-manager", "certificates", len(m.certManager) > 0},
			{"openshift", "no user", pod.SecurityContext.RunAsUser == nil},
			{"openshift", "no fsGroup", pod.SecurityContext.FSGroup == nil},
			{"shared-machines", "no anti-affinity", pod.Affinity == nil || pod.Affinity.PodAntiAffinity == nil},
		} {
			if want := slices.Contains(names, effect.component); effect.present != want {
				t.Errorf("components %v: %s: got %t, want %t", names, effect.what, effect.present, want)
			}
		}
	}
}

// A certificate is the spec of a cert-manager Certificate.
type certificate struct {
	SecretName, CommonName        string
	Usages, DNSNames, IPAddresses []string
}

// certificates returns the certificates that cert-manager would issue, by Secret name.
func (m manifests) certificates(t *testing.T) map[string]certificate {
	t.Helper()
	all := make(map[string]certificate)
	for _, object := range m.certManager {
		if object.GetKind() == "Certificate" {
			var c certificate
			spec, err := json.Marshal(object.Object["spec"])
			testenv.Must(t, err, json.Unmarshal(spec, &c))
			all[c.SecretName] = c
		}
	}
	return all
}

func TestNodeCertificateFollowsNamespace(t *testing.T) {
	m := build(t, overlay(t, with()+strings.Replace(block(t, "transformers:"), "default", "locks", 1)))
	spec := m.certificates(t)["coordd-tls"]
	cert := x509.Certificate{DNSNames: spec.DNSNames}
	for _, address := range spec.IPAddresses {
		cert.IPAddresses = append(cert.IPAddresses, net.ParseIP(address))
	}
	args, _ := m.commandLine(t, "coordd-4", "locks")
	advertised, _, err := net.SplitHostPort(setting(args, "advertise-peer"))
	testenv.Must(t, err)
	for _, host := range []string{advertised, "coordd", "coordd.locks.svc", "localhost", "127.0.0.1"} {
		testenv.Must(t, cert.VerifyHostname(host))
	}
}

func TestCertManagerServesRights(t *testing.T) {
	m := build(t, overlay(t, with("rights", "cert-manager")))
	issued := m.certificates(t)
	for _, v := range m.set.Spec.Template.Spec.Volumes {
		if v.Secret != nil && issued[v.Secret.SecretName].CommonName == "" {
			t.Errorf("no Certificate creates the Secret %s", v.Secret.SecretName)
		}
	}
	for secret, isPrincipal := range map[string]bool{"coordd-tls": false, "coordd-client": false, "coordd-admin": true, "coordd-metrics": true} {
		c := issued[secret]
		// The peer port treats any certificate with both usages as a node certificate.
		if !slices.Contains(c.Usages, "client auth") || slices.Contains(c.Usages, "server auth") != (secret == "coordd-tls") {
			t.Errorf("%s has the usages %q", secret, c.Usages)
		}
		entry := fmt.Sprintf(`"certificates": [%q]`, c.CommonName)
		if got := strings.Contains(read(t, credentialsFile), entry); got != isPrincipal {
			t.Errorf("%s identifies a principal: got %t, want %t", secret, got, isPrincipal)
		}
	}
}

// TestQuotasFitThePod applies the estimates in docs/sizing.md to a principal that exhausts all of its quotas.
func TestQuotasFitThePod(t *testing.T) {
	m := build(t, overlay(t, with("rights")))
	var file struct {
		Quota map[string]any `json:"default_quota"`
	}
	comment := regexp.MustCompile(`(?m)^\s*//.*`)
	testenv.Must(t, json.Unmarshal([]byte(comment.ReplaceAllString(read(t, credentialsFile), "")), &file))
	amount := func(value any) float64 {
		q := resource.MustParse(strings.TrimSuffix(fmt.Sprint(value), "B"))
		return q.AsApproximateFloat64()
	}
	var state float64
	for name, value := range file.Quota {
		switch {
		case name == "sessions":
			state += amount(value) * (56 << 10)
		case name == "waits":
			state += amount(value) * (16 << 10)
		case strings.HasSuffix(name, "_bytes"):
			state += amount(value) * 220 / 128 // the worst case: empty channel elements
		default:
			state += amount(value) * 600
		}
	}
	env := m.container().Env
	budget := env[slices.IndexFunc(env, func(e corev1.EnvVar) bool { return e.Name == "GOMEMLIMIT" })].Value
	if fits := (amount(budget) - 160<<20) / 3; state < fits/2 || state > fits {
		t.Errorf("the quotas allow %.0f MiB of state, and the pod holds %.0f MiB", state/(1<<20), fits/(1<<20))
	}
}

// sampleClient returns the pod template of the sample client.
func sampleClient(t *testing.T) corev1.PodTemplateSpec {
	t.Helper()
	for _, object := range kustomize(t, "client") {
		if deployment, ok := object.(*appsv1.Deployment); ok {
			return deployment.Spec.Template
		}
	}
	t.Fatal("the sample client has no Deployment")
	return corev1.PodTemplateSpec{}
}

// TestMountsAreUpdated checks that no mount uses subPath, which would freeze tokens, certificates and credentials.
func TestMountsAreUpdated(t *testing.T) {
	m := build(t, overlay(t, with(components(t)...)))
	for _, mount := range slices.Concat(m.container().VolumeMounts, sampleClient(t).Spec.Containers[0].VolumeMounts) {
		if mount.SubPath != "" || mount.SubPathExpr != "" {
			t.Errorf("the mount %s uses a subPath", mount.Name)
		}
	}
}

// existingOverlay has typical patches for the manifests. They depend on the positions of list items. The API
// server would also reject ScheduleAnyway if that constraint had minDomains.
const existingOverlay = `
patches:
  - target: {kind: StatefulSet}
    patch: |
      - {op: test, path: /spec/template/spec/topologySpreadConstraints/0/topologyKey, value: kubernetes.io/hostname}
      - {op: replace, path: /spec/template/spec/topologySpreadConstraints/0/whenUnsatisfiable, value: ScheduleAnyway}
      - {op: test, path: /spec/template/spec/containers/0/args/9, value: --bootstrap-expect=3}
      - {op: test, path: /spec/template/spec/containers/0/env/2/name, value: GOMEMLIMIT}
      - {op: replace, path: /spec/template/spec/volumes/0/secret/secretName, value: mine}
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: coordd}
      spec:
        template:
          spec:
            affinity:
              nodeAffinity:
                requiredDuringSchedulingIgnoredDuringExecution:
                  nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: Exists}]}]
`

func TestExistingOverlay(t *testing.T) {
	for _, names := range [][]string{nil, components(t)} {
		want := build(t, overlay(t, with(names...))).set.Spec.Template.Spec.Affinity.PodAntiAffinity
		got := build(t, overlay(t, with(names...)+existingOverlay)).set.Spec.Template.Spec.Affinity
		if got.NodeAffinity == nil || !reflect.DeepEqual(got.PodAntiAffinity, want) {
			t.Errorf("components %v: the affinity is %v", names, got)
		}
	}
}
