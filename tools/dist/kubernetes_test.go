package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
)

// Kubernetes refuses objects with unknown or repeated fields, and values of other types.
func TestKubernetesKnowsEveryField(t *testing.T) {
	types := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{appsv1.AddToScheme, batchv1.AddToScheme, corev1.AddToScheme, policyv1.AddToScheme} {
		if err := add(types); err != nil {
			t.Fatal(err)
		}
	}
	decoder := json.NewSerializerWithOptions(json.DefaultMetaFactory, types, types, json.SerializerOptions{Yaml: true, Strict: true})
	for name, objects := range map[string]int{"backup.yaml": 2, "dialkv.yaml": 4, "first-start.yaml": 2, "recover.yaml": 1} {
		text, err := os.ReadFile(filepath.Join("..", root, "deploy", "kubernetes", name))
		if err != nil {
			t.Fatal(err)
		}
		documents := bytes.Split(text, []byte("\n---\n"))
		if len(documents) != objects {
			t.Errorf("%s has %d objects, want %d", name, len(documents), objects)
		}
		for _, document := range documents {
			if _, _, err := decoder.Decode(document, nil, nil); err != nil {
				t.Errorf("%s: %v\n%.80s", name, err, document)
			}
		}
	}
}
