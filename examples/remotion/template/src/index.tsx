import { Composition, registerRoot } from "remotion";
import { Promo } from "./Promo";

registerRoot(() => (
  <Composition id="Promo" component={Promo} width={640} height={360} fps={24} durationInFrames={72} />
));
