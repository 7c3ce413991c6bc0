import { Config } from "@remotion/cli/config";

// Without this, Remotion tries to download a browser, and a workspace has no network.
Config.setBrowserExecutable("/usr/bin/chromium-headless-shell");
// The cache would count towards the disk quota.
Config.setCachingEnabled(false);
// Rspack bundles several times faster than webpack.
Config.setRspack(true);
// Each browser tab needs a core and memory. One tab suits every runner.
Config.setConcurrency(1);
// A busy runner can take more than the default of 30 s to load a clip.
Config.setDelayRenderTimeoutInMilliseconds(120_000);
