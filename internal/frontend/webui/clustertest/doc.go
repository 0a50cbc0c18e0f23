// Package clustertest tests packages webui and browse against whole clusters. In their own directories,
// next to tests of unexported names, these tests would make Go compile the server again.
package clustertest
