// Package codetour keeps the chapters docs/code-tour-*.md in step with the source. It has only tests.
//
// A chapter asks for an excerpt with a file and the names of declarations in it:
//
//	<!-- excerpt: store/cp/read.go seen Replica.awaitView -->
//	<!-- end -->
//
// go generate writes a link to the file and the declarations, with their comments, between the two lines.
package codetour

//go:generate go test . -run TestExcerptsAreCurrent -rewrite
