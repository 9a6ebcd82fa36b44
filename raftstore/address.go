package raftstore

// MovedMark is appended to the address of a member that has left that address, until its new one is in the
// configuration. A marked address cannot be dialed, and does not conflict with the address of another member. It
// keeps its host, against which the member's certificate is checked.
const MovedMark = "#moved"
