//! Several hosts on one link. Each is a network namespace with its own host name; a bridge in the test's namespace joins them, so the
//! test is one more machine on that link. They share the file system, and each has a directory in it.
