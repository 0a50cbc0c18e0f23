//go:build cgo

package node

const cgoEnabled = true
