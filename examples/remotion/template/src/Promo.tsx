import type { CSSProperties } from "react";
import { AbsoluteFill, Audio, interpolate, OffthreadVideo, staticFile, useCurrentFrame } from "remotion";
import { caption } from "./caption";

const banner: CSSProperties = {
  position: "absolute",
  bottom: 0,
  width: "100%",
  padding: 20,
  background: caption.colour,
  color: "white",
  font: "bold 36px/40px sans-serif",
  textAlign: "center",
};

/** A clip with music. A banner with the title slides in from below. */
export function Promo() {
  const hidden = interpolate(useCurrentFrame(), [0, 12], [100, 0], { extrapolateRight: "clamp" });
  return (
    <AbsoluteFill>
      <OffthreadVideo src={staticFile("clip.mp4")} muted style={{ height: "100%", objectFit: "cover" }} />
      <Audio src={staticFile("music.wav")} volume={0.5} />
      <div style={{ ...banner, translate: `0 ${hidden}%` }}>{caption.title}</div>
    </AbsoluteFill>
  );
}
