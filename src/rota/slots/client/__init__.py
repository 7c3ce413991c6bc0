"""The client of exec servers. These modules make the decisions (start with `demand`); `io/` has the sockets."""
