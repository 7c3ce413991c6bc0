"""The job queue. Start with `job`.

`io` is the PostgreSQL store, and `memory` the same store for tests. `client` is what applications use, and `monitor`
and `admin` what operators use. The rest is the pure model. A module that defines a public class stays at this level,
because pickles and stored errors contain its name.
"""
