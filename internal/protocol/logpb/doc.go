// Package logpb is the code generated from proto/log: the messages that replicas store and send to each other.
package logpb
