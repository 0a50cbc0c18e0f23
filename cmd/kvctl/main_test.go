package main

import (
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestMain(m *testing.M) {
	enableBlocking()
	linktest.RelaxGC()
	linktest.OverlapWaits()
	m.Run()
}
