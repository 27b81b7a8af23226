//! Servers and agents on `Hosts`, started with certificates of the test's own and only such flags as every release has, and pods that
//! show what they see of the network.
