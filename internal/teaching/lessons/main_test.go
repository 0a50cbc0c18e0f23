package lessons_test

import (
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestMain(m *testing.M) {
	linktest.RelaxGC()
	m.Run()
}
