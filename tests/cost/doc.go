// Package cost makes a fixed number of puts and gets on three nodes in virtual time. The command "compat cost" of the
// module tools builds it with a release and with the checkout, and counts the instructions of each.
//
// The package must compile with every release since 0.6.0, so it uses only the public API.
package cost
