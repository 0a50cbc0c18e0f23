package engine

import (
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func createEmpty(t *testing.T, disk vfs.FS, path string) {
	t.Helper()
	if err := disk.MkdirAll(disk.PathDir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// On Windows the two disks have different separators.
func TestInventoryReportsOnlyLostFilesOnBothDisks(t *testing.T) {
	for dir, disk := range map[string]vfs.FS{"/n1": vfs.NewMem(), t.TempDir(): vfs.Default} {
		v := newInventory(disk)
		lost := disk.PathJoin(dir, "ab", "lost")
		for _, path := range []string{disk.PathJoin(dir, "kept"), disk.PathJoin(dir, "a", "removed"), lost} {
			createEmpty(t, v, path)
		}
		if err := v.RemoveAll(disk.PathJoin(dir, "a")); err != nil {
			t.Fatal(err)
		}
		if err := disk.Remove(lost); err != nil {
			t.Fatal(err)
		}
		if got := slices.Collect(maps.Keys(v.lost())); !slices.Equal(got, []string{lost}) {
			t.Errorf("lost %q, want only %q", got, lost)
		}
	}
}

// Windows does not replace a file while a program, such as kvctl, reads it.
func TestFileIsReplacedAlthoughItIsBeingRead(t *testing.T) {
	v, dir := newInventory(vfs.Default), t.TempDir()
	from, to := v.PathJoin(dir, "new"), v.PathJoin(dir, "old")
	createEmpty(t, v, from)
	createEmpty(t, v, to)
	reader, err := os.Open(to)
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(20*time.Millisecond, func() { _ = reader.Close() })
	if err := v.Rename(from, to); err != nil {
		t.Error(err)
	}
}
