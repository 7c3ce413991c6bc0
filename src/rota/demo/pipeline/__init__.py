"""`rota demo pipeline`: durable steps encode a video in parts, although workers die. Start with `handlers`."""
