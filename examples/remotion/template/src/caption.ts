// The task replaces this file.
export const caption = { title: "Untitled", colour: "gray" };
