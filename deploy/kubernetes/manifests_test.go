package kubernetes

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"

	"coordd.dev/internal/testenv"
)

// variants are the directories that users can apply.
var variants = []string{"tls", "plaintext"}

// A manifests has the objects of one variant.
type manifests struct {
	set      *appsv1.StatefulSet
	clients  *corev1.Service // through which programs find the cluster
	nodes    *corev1.Service // which gives the nodes their names
	policy   *networkingv1.NetworkPolicy
	budget   *policyv1.PodDisruptionBudget
	accounts *corev1.ServiceAccount

	certManager []*unstructured.Unstructured // custom resources of the cert-manager component
}

// kustomize builds a directory as `kubectl apply -k` does.
func kustomize(t *testing.T, dir string) []runtime.Object {
	t.Helper()
	built, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), dir)
	testenv.Must(t, err)
	text, err := built.AsYaml()
	testenv.Must(t, err)
	objects, err := decode(text)
	if err != nil {
		t.Fatalf("%s: %v", dir, err)
	}
	return objects
}

// build returns the objects of a variant or an overlay.
func build(t *testing.T, variant string) manifests {
	t.Helper()
	var m manifests
	for _, object := range kustomize(t, variant) {
		switch o := object.(type) {
		case *appsv1.StatefulSet:
			m.set = o
		case *corev1.Service:
			if o.Spec.ClusterIP == corev1.ClusterIPNone {
				m.nodes = o
			} else {
				m.clients = o
			}
		case *networkingv1.NetworkPolicy:
			m.policy = o
		case *policyv1.PodDisruptionBudget:
			m.budget = o
		case *corev1.ServiceAccount:
			m.accounts = o
		case *unstructured.Unstructured:
			m.certManager = append(m.certManager, o)
		default:
			t.Errorf("%s: no test looks at the %T", variant, o)
		}
	}
	if m.set == nil || m.clients == nil || m.nodes == nil || m.policy == nil || m.budget == nil || m.accounts == nil {
		t.Fatalf("%s lacks an object: %+v", variant, m)
	}
	return m
}

// container returns the container of coordd.
func (m manifests) container() corev1.Container { return m.set.Spec.Template.Spec.Containers[0] }

// mountPath returns where the container sees a volume, or "".
func (m manifests) mountPath(volume string) string {
	for _, mount := range m.container().VolumeMounts {
		if mount.Name == volume {
			return mount.MountPath
		}
	}
	return ""
}

// decode decodes YAML documents into the types of the API. Unknown, misspelt and repeated fields are
// errors, as for `kubectl apply --validate=strict`.
func decode(text []byte) (objects []runtime.Object, err error) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{corev1.AddToScheme, appsv1.AddToScheme, networkingv1.AddToScheme, policyv1.AddToScheme} {
		if err := add(scheme); err != nil {
			return nil, err
		}
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, fmt.Errorf("read YAML: %w", err)
		}
		object, kind, err := decoder.Decode(document, nil, nil)
		if runtime.IsNotRegisteredError(err) && bytes.HasPrefix(document, []byte("apiVersion: cert-manager.io/v1\n")) {
			object = &unstructured.Unstructured{}
			err = yaml.Unmarshal(document, object)
		}
		if err != nil {
			return nil, fmt.Errorf("decode %v: %w", kind, err)
		}
		objects = append(objects, object)
	}
}

// TestFiles checks that the files are valid as they are, for `kubectl apply -f`, and that this applies
// everything that `kubectl apply -k` does.
func TestFiles(t *testing.T) {
	files, err := filepath.Glob("tls/*.yaml") // kubectl also takes .yml and .json
	if err != nil || len(files) == 0 {
		t.Fatal("no manifests", err)
	}
	kustomization, err := os.ReadFile("tls/Kustomization")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decode(text); err != nil {
			t.Errorf("%s: %v", file, err)
		}
		if !strings.Contains(string(kustomization), "- "+filepath.Base(file)+"\n") {
			t.Errorf("tls/Kustomization does not list %s", file)
		}
	}
}

// TestMistakesFail checks that the other tests would notice a misspelt field.
func TestMistakesFail(t *testing.T) {
	text, err := os.ReadFile("tls/statefulset.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, mistake := range []struct{ old, replacement, want string }{
		{"readinessProbe:", "readynessProbe:", `unknown field "spec.template.spec.containers[0].readynessProbe"`},
		{"fsGroup:", "fsgroup:", `unknown field "spec.template.spec.securityContext.fsgroup"`},
		{"  replicas: 3", "  replicas: three", "cannot unmarshal string"},
		{"  replicas: 3", "  replicas: 3\n  replicas: 5", `key "replicas" already set`},
		{"apps/v1", "apps/v2", `no kind "StatefulSet" is registered for version "apps/v2"`},
	} {
		if !bytes.Contains(text, []byte(mistake.old)) {
			t.Fatalf("the manifest has no %q", mistake.old)
		}
		_, err := decode(bytes.Replace(text, []byte(mistake.old), []byte(mistake.replacement), 1))
		if err == nil || !strings.Contains(err.Error(), mistake.want) {
			t.Errorf("with %q the error is %v, want %s", mistake.replacement, err, mistake.want)
		}
	}
}
