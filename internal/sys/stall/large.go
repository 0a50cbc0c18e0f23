package stall

// Large is the size in bytes above which a message takes long enough to matter: half a second at 256 kbit/s, which is
// the slowest supported link. So a larger message does not share a connection with urgent ones, a transfer shows
// progress at least once in so many bytes, and a batch need not shrink below it.
//
// Use Large wherever the time of one message matters. The other thresholds answer other questions, and the comment of
// each says why it differs:
//
//   - Does it need several packets, which a link with a wrong MTU drops? See smallValue and padding in the client,
//     largePing in raftnet, and paddingSent in link.
//   - May it wait in a queue with many others, and never be rejected for its size? See admission.Small.
//   - Can it be written without blocking? See maxDirect in multiplex, and protocol.FullBatch.
//   - Is it worth a new connection to a distant follower? See bulkAppend in raftnet.
//   - Is its memory worth counting? See budget.Small.
//   - How is it stored? See engine.LargeValue and engine.LargeRow.
const Large = 16 << 10
