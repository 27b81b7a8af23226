//! Three servers and two agents on five hosts, installed with the commands of docs/install.md, run the guestbook.
