package lab_test

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

func TestHealingSomeLinksEndsThePartition(t *testing.T) {
	e, err := lab.Parse("f.yaml", []byte(onThreeNodes+`
  - partition: "n1|n2,n3"
  - get: {at: n3, key: notes/k, level: eventual}
  - heal: {links: "n1<->n2"}
  - get: {at: n1, key: notes/k, level: eventual}
  - get: {at: n2, key: notes/k, level: eventual}
  - heal
`))
	if err != nil {
		t.Fatal(err)
	}
	h, err := virtual(t, e).History()
	if err != nil {
		t.Fatal(err)
	}
	var called []string
	for _, p := range check.Run(h, check.Options{}).Partitions() {
		for _, side := range p.Sides {
			if side.Calls[0].Completed > 0 {
				called = append(called, side.Label())
			}
		}
	}
	if want := []string{"majority n2,n3", "n2 (reaches n1,n3)", "n1 (reaches n2)"}; !slices.Equal(called, want) {
		t.Errorf("the calls went to %q, want %q", called, want)
	}
}
