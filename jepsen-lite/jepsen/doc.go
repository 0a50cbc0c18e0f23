// Package jepsen checks histories of other tools: of Jepsen, Knossos, Elle, Maelstrom and porcupine.
//
//	{:process 0, :type :invoke, :f :read,  :value nil}
//	{:process 1, :type :invoke, :f :write, :value 3}
//	{:process 0, :type :ok,     :f :read,  :value 3}
//	{:process 1, :type :ok,     :f :write, :value 3}
//
// The type :fail means that an operation certainly did not happen, and :info that its outcome is
// unknown. The order of the events counts as their order in real time, unless :index or :time
// contradicts it.
//
// [Read] accepts such events as maps of EDN, as objects of JSON, and as the columns of history.txt or
// of a log. It streams the input and joins each request with its answer. Every line is used, counted
// with the reason why it is not, or refused with its number. [History.Check] chooses a model for the
// operations and checks one of its claims.
package jepsen
